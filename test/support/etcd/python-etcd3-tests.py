"""Tests the Python client etcd3, which is built on gRPC's C library, against two servers.

Usage: python3 python-etcd3-tests.py PORT PORT
"""

import sys
import unittest

import etcd3

a, b = (etcd3.client("127.0.0.1", int(port), timeout=20) for port in sys.argv[1:])


class Etcd3Test(unittest.TestCase):
    def test_puts_gets_and_deletes_keys(self):
        a.put("py/kv/1", "one")
        b.put("py/kv/2", "two")
        values = [value for value, _ in a.get_prefix("py/kv/", sort_order="descend")]
        self.assertEqual(values, [b"two", b"one"])
        self.assertEqual(b.delete_prefix("py/kv/").deleted, 2)

    def test_replaces_only_the_expected_value(self):
        a.put("py/swap", "old")
        self.assertFalse(b.replace("py/swap", "other", "new"))
        self.assertTrue(b.replace("py/swap", "old", "new"))

    def test_watches_the_deletion_of_a_key_whose_lease_is_revoked(self):
        lease = a.lease(600)
        revision = a.put("py/leased", "1", lease=lease).header.revision
        events, cancel = b.watch("py/leased", start_revision=revision)
        self.assertEqual(lease.refresh()[0].TTL, 600)
        self.assertEqual(list(lease.keys), [b"py/leased"])
        lease.revoke()
        self.assertIsInstance(next(events), etcd3.events.PutEvent)
        self.assertIsInstance(next(events), etcd3.events.DeleteEvent)
        cancel()

    def test_reports_a_watch_of_a_compacted_revision(self):
        revision = a.put("py/old", "1").header.revision
        a.put("py/old", "2")
        a.compact(revision + 1)
        events, _ = a.watch("py/old", start_revision=revision)
        with self.assertRaises(etcd3.exceptions.RevisionCompactedError):
            next(events)

    def test_holds_a_lock(self):
        with a.lock("py") as lock:
            self.assertTrue(lock.is_acquired())
        self.assertFalse(lock.is_acquired())

    def test_finds_the_leader_among_the_members(self):
        self.assertEqual(len(list(a.members)), 3)
        self.assertIn(a.status().leader.id, [member.id for member in a.members])


unittest.main(argv=sys.argv[:1], verbosity=2)
