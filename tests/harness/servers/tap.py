"""Passes connections from 192.168.1.5:3100 on to port 3001, and appends all their bytes to the file `capture`."""

import contextlib
import socket
import threading

ADDRESS = "192.168.1.5"


def carry(source, target):
    with contextlib.suppress(OSError), open("capture", "ab", buffering=0) as capture:
        while data := source.recv(65536):
            capture.write(data)
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


server = socket.create_server((ADDRESS, 3100))
while True:
    near, _ = server.accept()
    try:
        far = socket.create_connection((ADDRESS, 3001))
    except OSError:
        near.close()
        continue
    for ends in (near, far), (far, near):
        threading.Thread(target=carry, args=ends, daemon=True).start()
