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
