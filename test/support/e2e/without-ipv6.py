"""Runs a program for which socket(AF_INET6) fails with EAFNOSUPPORT.

A Linux kernel behaves like this if it was built without IPv6 or booted with ipv6.disable=1. The
seccomp filter also applies to the program's children, and the process ID stays the same.

    python3 without-ipv6.py PROGRAM [ARGUMENT...]
"""

import ctypes
import errno
import os
import socket
import struct
import sys

SOCKET_SYSCALL = {"x86_64": 41, "aarch64": 198}[os.uname().machine]
# The constants of linux/filter.h, linux/seccomp.h and linux/prctl.h.
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
SYSCALL_OFFSET, FIRST_ARGUMENT_OFFSET = 0, 16
FAIL_WITH_ERRNO, ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2

# Each instruction has an operation, the instructions to skip if true and if false, and a value.
FILTER = [
    (LOAD, 0, 0, SYSCALL_OFFSET),
    (JUMP_IF_EQUAL, 0, 3, SOCKET_SYSCALL),
    (LOAD, 0, 0, FIRST_ARGUMENT_OFFSET),
    (JUMP_IF_EQUAL, 0, 1, socket.AF_INET6),
    (RETURN, 0, 0, FAIL_WITH_ERRNO | errno.EAFNOSUPPORT),
    (RETURN, 0, 0, ALLOW),
]

code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in FILTER))
program = struct.pack("HP", len(FILTER), ctypes.addressof(code))
libc = ctypes.CDLL(None, use_errno=True)
if libc.prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program) != 0:
    sys.exit(f"cannot install the seccomp filter: {os.strerror(ctypes.get_errno())}")
os.execvp(sys.argv[1], sys.argv[1:])
