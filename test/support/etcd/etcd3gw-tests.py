"""Runs the tests that ship with the Python client etcd3gw against the server on a given port.

Those tests expect a server on port 2379, and skip themselves if they find none.

Usage: python3 etcd3gw-tests.py PORT
"""

import functools
import sys
import unittest
from unittest import mock

from etcd3gw.client import Etcd3Client

with mock.patch("urllib3.PoolManager"):
    from etcd3gw.tests import test_etcd3gw

test_etcd3gw.Etcd3Client = functools.partial(Etcd3Client, host="127.0.0.1", port=int(sys.argv[1]))
unittest.main(test_etcd3gw, argv=sys.argv[:1], verbosity=2)
