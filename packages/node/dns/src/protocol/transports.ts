/** DNS over UDP and TCP: truncation, and the two-byte length prefix of messages on a stream. */
import type { Socket } from 'node:net';

export type Protocol = 'udp' | 'tcp';

/** The sender of a question. */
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

/** Truncates answers that are too long for their transport, and sets the flag that makes the client retry over TCP. */
import dnsPacket, { type Answer, type Packet } from 'dns-packet';

export function truncatedToFit(packet: Packet, maxBytes: number): Buffer {
  const whole = dnsPacket.encode(packet);
  if (whole.length <= maxBytes) return whole;
  const additionals = (packet.additionals ?? []).filter(({ type }) => type === 'OPT');
  const lean = dnsPacket.encode({ ...packet, additionals });
  if (lean.length <= maxBytes) return lean;
  // Some clients don't ask again: they use what is there.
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
