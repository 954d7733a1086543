"""Captures packets on a host's network interface, as an eavesdropper could."""

import socket
import threading

ETH_P_ALL = 3


class Capture:
    """A context manager that counts the packets of one TCP or UDP port on a host's eth0.

    `packets` is the total, and `found` is the number of packets that contain one of `texts`.
    """

    def __init__(self, host, port, *texts):
        self.texts = [text if isinstance(text, bytes) else text.encode() for text in texts]
        self.port = port.to_bytes(2, "big")
        self.packets = self.found = 0
        self._socket = host.namespaces.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self._socket.bind(("eth0", ETH_P_ALL))
        self._socket.settimeout(0.1)
        self._thread = threading.Thread(target=self._run)
        self._stopping = False

    def _run(self):
        while not self._stopping:
            try:
                packet = self._socket.recv(65536)
            except TimeoutError:
                continue
            if self.port in (packet[34:36], packet[36:38]):
                self.packets += 1
                self.found += any(text in packet for text in self.texts)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stopping = True
        self._thread.join()
        self._socket.close()
