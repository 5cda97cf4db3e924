/**
 * An SCTP server and client, written in Python because Node.js has no SCTP sockets. Both take an address and a port as
 * arguments. Many kernels can NAT SCTP but do not support SCTP sockets. On those kernels, the programs use raw sockets
 * to exchange the first two packets of an association.
 */
const common = `
import socket, struct, sys
at = (sys.argv[1], int(sys.argv[2]))
try: s = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 132)
except OSError: s = socket.socket(socket.AF_INET, socket.SOCK_RAW, 132)
INIT, INIT_ACK, TAG = 1, 2, 7

def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8): crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return struct.pack('<I', crc ^ 0xffffffff)

def send(kind, own_port, to, text):
    head = struct.pack('!HHI', own_port, to[1], 0 if kind == INIT else TAG)
    chunk = struct.pack('!BBHIIHHI', kind, 0, 20 + len(text), TAG, 1500, 1, 1, 1) + text + bytes(-len(text) % 4)
    s.sendto(head + crc32c(head + bytes(4) + chunk) + chunk, (to[0], 0))

def receive(kind, own_port):
    while True:
        packet, (address, _) = s.recvfrom(999)
        port, to_port, its_kind = struct.unpack_from('!HH8xB', packet, 20)
        if (its_kind, to_port) == (kind, own_port): return (address, port), packet[52:].rstrip(bytes(1))
`;

/**
 * A Python SCTP server. It prints a line when it is listening, and responds with its own address and the client's. It
 * exits when its stdin closes, and therefore when its parent exits.
 */
export const sctpServer = `${common}
import os, threading
threading.Thread(target=lambda: (sys.stdin.read(), os._exit(0)), daemon=True).start()
s.bind(at)
if s.type == socket.SOCK_STREAM: s.listen()
print('serving')
while s.type == socket.SOCK_STREAM:
    c, client = s.accept(); c.send(f'{at[0]} {client[0]}'.encode()); c.close()
while True:
    client, _ = receive(INIT, at[1]); send(INIT_ACK, at[1], client, f'{at[0]} {client[0]}'.encode())`;

/**
 * A Python SCTP client. It prints the response, provided that it came from the address and port that the client
 * connected to. Its third argument is a timeout in milliseconds. The client enforces the timeout itself, because on an
 * emulated machine just starting Python takes longer than the timeout.
 */
export const sctpClient = `${common}
s.settimeout(int(sys.argv[3]) / 1000)
try:
    if s.type == socket.SOCK_STREAM:
        s.connect(at); server, text = at, s.recv(99)
    else:
        import random; port = random.randrange(1024, 65536)
        send(INIT, port, at, b''); server, text = receive(INIT_ACK, port)
except socket.timeout: server, text = at, b'silence'
if server == at: print(text.decode(), end='')`;
