"""Sends UDP datagrams between network namespaces. `serve ADDRESS` replies to each datagram with the TTL that it arrived with.
`ask ADDRESS SECONDS` sends one and prints the reply, or `nothing` if it times out."""

import socket
import sys

IP_RECVTTL = 12  # From <bits/in.h>. Python does not define this constant.

mode, address = sys.argv[1:3]
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
if mode == "serve":
    udp.setsockopt(socket.IPPROTO_IP, IP_RECVTTL, 1)
    udp.bind((address, 5000))
    print("serving", flush=True)
    while True:
        _, ancillary, _, sender = udp.recvmsg(100, 100)
        ttl = int.from_bytes(ancillary[0][2][:4], sys.byteorder)
        udp.sendto(str(ttl).encode(), sender)
else:
    udp.settimeout(int(sys.argv[3]))
    try:
        udp.sendto(b"?", (address, 5000))
        print(udp.recv(100).decode())
    except OSError:
        print("nothing")
