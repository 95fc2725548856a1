"""Freezes the node with the given process id, and interrupts calls on the mount `drive`."""

import ctypes
import errno
import os
import signal
import subprocess
import sys
import threading

NODE = int(sys.argv[1])
# Python itself would repeat a call after EINTR.
LIBC = ctypes.CDLL(None, use_errno=True)


def error_of(number: int, function: str, *arguments: object) -> int:
    """Calls a function of libc while this thread keeps getting a signal that it handles."""
    done = threading.Event()
    caller = threading.get_ident()

    def send() -> None:
        while not done.wait(0.1):
            signal.pthread_kill(caller, number)

    signal.signal(number, lambda *_: None)
    sender = threading.Thread(target=send)
    sender.start()
    error = ctypes.get_errno() if getattr(LIBC, function)(*arguments) < 0 else 0
    done.set()
    sender.join()
    return error


WRITE = "import os, signal; os.write(os.open('drive/killed', os.O_CREAT | os.O_WRONLY), b'written'); print(); signal.pause()"
writer = subprocess.Popen([sys.executable, "-uc", WRITE], stdout=subprocess.PIPE)
assert writer.stdout and writer.stdout.readline()
film = os.open("drive/film", os.O_RDONLY)
synced = os.open("drive/synced", os.O_CREAT | os.O_WRONLY)
os.write(synced, b"written")
os.kill(NODE, signal.SIGSTOP)

# A call that times out gives EIO instead.
assert error_of(signal.SIGINT, "open", b"drive/notes", os.O_RDONLY) == errno.EINTR
assert error_of(signal.SIGINT, "read", film, ctypes.create_string_buffer(1), 1) == errno.EINTR
assert error_of(signal.SIGINT, "fsync", synced) == errno.EINTR
assert error_of(signal.SIGINT, "close", synced) == errno.EIO
# The mount's own retry now holds the file.
synced = os.open("drive/synced", os.O_WRONLY)
assert error_of(signal.SIGINT, "fsync", synced) == errno.EINTR
assert error_of(signal.SIGINT, "close", synced) == errno.EIO

writer.terminate()
writer.wait()
status = subprocess.run(["kepler", "mount", "--status", "drive"], capture_output=True, text=True, check=False)
assert status.stdout.count("interrupted") == 2, status

threading.Timer(2, os.kill, (NODE, signal.SIGCONT)).start()
assert error_of(signal.SIGALRM, "mkdir", b"drive/folder", 0o755) == 0
