/**
 * Handles the differences between DNS over UDP and over TCP: the truncation of long responses, and the two-byte length
 * prefix of TCP messages.
 */
import type { Socket } from 'node:net';

export type Protocol = 'udp' | 'tcp';

/** The client that has sent a DNS query. */
export interface Client {
  readonly protocol: Protocol;
  readonly address: string;
}

export function withLength(message: Buffer): Buffer {
  const framed = Buffer.allocUnsafe(message.length + 2);
  framed.writeUInt16BE(message.length, 0);
  message.copy(framed, 2);
  return framed;
}

export function readMessages(socket: Socket, onMessage: (message: Buffer) => void): void {
  let rest = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 2 && rest.length >= 2 + rest.readUInt16BE(0)) {
      const end = 2 + rest.readUInt16BE(0);
      onMessage(rest.subarray(2, end));
      rest = rest.subarray(end);
    }
  });
}

/**
 * Encodes a response in at most `maxBytes` bytes. It drops additional records first. If answers must be dropped too, it
 * sets the truncation flag, which makes the client retry over TCP.
 */
import dnsPacket, { type Answer, type Packet } from 'dns-packet';

export function truncatedToFit(packet: Packet, maxBytes: number): Buffer {
  const whole = dnsPacket.encode(packet);
  if (whole.length <= maxBytes) return whole;
  const additionals = (packet.additionals ?? []).filter(({ type }) => type === 'OPT');
  const lean = dnsPacket.encode({ ...packet, additionals });
  if (lean.length <= maxBytes) return lean;
  // Include as many answers as fit, because some clients use a truncated response instead of retrying over TCP.
  const frame: Packet = { ...packet, answers: [], authorities: [], additionals };
  let remainingBytes = maxBytes - dnsPacket.encodingLength(frame);
  const answers: Answer[] = [];
  for (const answer of packet.answers ?? []) {
    remainingBytes -= dnsPacket.encodingLength({ answers: [answer] }) - dnsPacket.encodingLength({});
    if (remainingBytes < 0) break;
    answers.push(answer);
  }
  return dnsPacket.encode({ ...frame, answers, flags: (packet.flags ?? 0) | dnsPacket.TRUNCATED_RESPONSE });
}
