"""Stands in for the internet while make.sh runs. Prints the ports of a name server, and of an HTTP server that never responds."""
import socket
import struct

TXT = b"ada.teams.example"

dns = socket.socket(type=socket.SOCK_DGRAM)
dns.bind(("127.0.0.1", 0))
silent = socket.create_server(("127.0.0.1", 0))
print(dns.getsockname()[1], silent.getsockname()[1], flush=True)

while True:
    query, client = dns.recvfrom(512)
    header = query[:2] + struct.pack(">5H", 0x8580, 1, 1, 0, 0)
    question = query[12 : query.index(0, 12) + 5]
    record = struct.pack(">3HIHB", 0xC00C, 16, 1, 0, len(TXT) + 1, len(TXT)) + TXT
    dns.sendto(header + question + record, client)
