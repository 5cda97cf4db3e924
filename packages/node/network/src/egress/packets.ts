/**
 * Parses a pod's TCP SYN packets, and builds the TCP resets and ICMP errors that make the pod's system calls fail with
 * the same error that the proxy got on the host.
 */
import { type DialTarget, ipFamilyOf, ipNumber, ipText } from '@flotilla/base';

export interface Endpoints {
  readonly source: DialTarget;
  readonly target: DialTarget;
}

export interface Syn extends Endpoints {
  /** The TCP segment: its header and any payload. */
  readonly segment: Buffer;
}

const protocols = { icmp: 1, tcp: 6, udp: 17, icmpv6: 58 } as const;
const tcpHeaderBytes = 20;

/**
 * Parses an IPv4 or IPv6 packet that carries a TCP SYN. Returns undefined if the packet is too short, is not TCP, or
 * has IPv6 extension headers.
 */
export function parseSyn(packet: Buffer): Syn | undefined {
  const first = packet[0] ?? 0;
  const { family, protocolAt, sourceAt, addressBytes, headerBytes } =
    first >> 4 === 4
      ? ({ family: 'IPv4', protocolAt: 9, sourceAt: 12, addressBytes: 4, headerBytes: (first & 15) * 4 } as const)
      : ({ family: 'IPv6', protocolAt: 6, sourceAt: 8, addressBytes: 16, headerBytes: 40 } as const);
  const segment = packet.subarray(headerBytes);
  if (segment.length < tcpHeaderBytes || packet[protocolAt] !== protocols.tcp) return undefined;
  const hostAt = (at: number): string => ipText(BigInt(`0x${packet.toString('hex', at, at + addressBytes)}`), family);
  return {
    source: { host: hostAt(sourceAt), port: segment.readUInt16BE(0) },
    target: { host: hostAt(sourceAt + addressBytes), port: segment.readUInt16BE(2) },
    segment,
  };
}

/**
 * Rebuilds the SYN packet with a valid TCP checksum. The original has none, because a veth pair offloads checksums to
 * hardware that does not exist.
 */
export function synPacket(syn: Syn): Buffer {
  return ipPacket(syn, protocols.tcp, withChecksum(syn, protocols.tcp, syn.segment));
}

/**
 * Builds the reply to a SYN whose connection failed on the host with the Node.js error `code`: a TCP reset for
 * ECONNREFUSED, and otherwise an ICMP "destination unreachable".
 */
export function synRejection(syn: Syn, code: string | undefined): Buffer {
  if (code !== 'ECONNREFUSED') return unreachable(syn, synPacket(syn), code);
  const segment = Buffer.concat([ports(reversed(syn)), Buffer.alloc(tcpHeaderBytes - 4)]);
  segment.writeUInt32BE((syn.segment.readUInt32BE(4) + 1) >>> 0, 8);
  // 0x5014 sets a header length of five 32-bit words, and the RST and ACK flags.
  segment.writeUInt16BE(0x5014, 12);
  return ipPacket(reversed(syn), protocols.tcp, withChecksum(reversed(syn), protocols.tcp, segment));
}

/**
 * Builds the ICMP "destination unreachable" reply to a datagram that failed on the host with the Node.js error `code`.
 */
export function datagramRejection(datagram: Endpoints, code: string | undefined): Buffer {
  const header = Buffer.concat([ports(datagram), Buffer.from([0, 8, 0, 0])]);
  return unreachable(datagram, ipPacket(datagram, protocols.udp, header), code);
}

/** Maps a Node.js error code to the "destination unreachable" codes of ICMP (RFC 792) and ICMPv6 (RFC 4443). */
const unreachableCodes = new Map<string | undefined, readonly [number, number]>([
  ['ENETUNREACH', [0, 0]],
  ['ECONNREFUSED', [3, 4]],
]);
const hostUnreachable = [1, 3] as const;
const quotedMaxBytes = 128;

function unreachable(endpoints: Endpoints, offending: Buffer, code: string | undefined): Buffer {
  const [ipv4Code, ipv6Code] = unreachableCodes.get(code) ?? hostUnreachable;
  const [protocol, ...head] = isIpv4(endpoints) ? [protocols.icmp, 3, ipv4Code] : [protocols.icmpv6, 1, ipv6Code];
  const message = Buffer.concat([Buffer.from(head), Buffer.alloc(6), offending.subarray(0, quotedMaxBytes)]);
  return ipPacket(reversed(endpoints), protocol, withChecksum(reversed(endpoints), protocol, message));
}

/**
 * Builds an IPv4 or IPv6 packet. The IPv4 header checksum is left at 0: the kernel fills it in when sending, and does
 * not check it in a packet that an ICMP error quotes.
 */
function ipPacket(endpoints: Endpoints, protocol: number, payload: Buffer): Buffer {
  const hopLimit = 64;
  const head = isIpv4(endpoints)
    ? [0x45, 0, ...word(20 + payload.length), 0, 0, 0, 0, hopLimit, protocol, 0, 0]
    : [0x60, 0, 0, 0, ...word(payload.length), protocol, hopLimit];
  return Buffer.concat([Buffer.from(head), addresses(endpoints), payload]);
}

/**
 * Returns a copy of a TCP or ICMP message with its checksum (RFC 1071) filled in. For all protocols except ICMPv4, the
 * checksum also covers a pseudo-header.
 */
function withChecksum(endpoints: Endpoints, protocol: number, payload: Buffer): Buffer {
  const at = protocol === protocols.tcp ? 16 : 2;
  const result = Buffer.from(payload).fill(0, at, at + 2);
  const pseudoHeader = [addresses(endpoints), Buffer.from([0, protocol, ...word(payload.length)])];
  const covered = Buffer.concat([...(protocol === protocols.icmp ? [] : pseudoHeader), result]);
  const sum = covered.reduce((total, byte, i) => total + (i % 2 === 0 ? byte << 8 : byte), 0);
  result.writeUInt16BE(0xffff - (sum % 0xffff || 0xffff), at);
  return result;
}

function addresses(endpoints: Endpoints): Buffer {
  const digits = isIpv4(endpoints) ? 8 : 32;
  const hex = ({ host }: DialTarget): string => (ipNumber(host) ?? 0n).toString(16).padStart(digits, '0');
  return Buffer.from(hex(endpoints.source) + hex(endpoints.target), 'hex');
}

const isIpv4 = ({ target }: Endpoints): boolean => ipFamilyOf(target.host) === 'IPv4';
const reversed = ({ source, target }: Endpoints): Endpoints => ({ source: target, target: source });
const ports = ({ source, target }: Endpoints): Buffer => Buffer.from([...word(source.port), ...word(target.port)]);
const word = (value: number): number[] => [value >> 8, value & 0xff];
