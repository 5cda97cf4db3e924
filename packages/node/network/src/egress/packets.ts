/** Reads a pod's SYN, and builds the TCP resets and ICMP errors that make its system calls fail as the host's did. */
import { type DialTarget, ipFamilyOf, ipNumber, ipText } from '@flotilla/base';

export interface Endpoints {
  readonly source: DialTarget;
  readonly target: DialTarget;
}

export interface Syn extends Endpoints {
  /** The TCP header and what follows it. */
  readonly segment: Buffer;
}

const protocols = { icmp: 1, tcp: 6, udp: 17, icmpv6: 58 } as const;
const tcpHeaderBytes = 20;

/** Undefined for a packet that is too short, or has IPv6 extension headers. */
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

/** The SYN with a valid checksum: a veth pair leaves that to hardware that is not there. */
export function synPacket(syn: Syn): Buffer {
  return ipPacket(syn, protocols.tcp, withChecksum(syn, protocols.tcp, syn.segment));
}

/** The answer to a SYN whose connection failed with this code of Node's. */
export function synRejection(syn: Syn, code: string | undefined): Buffer {
  if (code !== 'ECONNREFUSED') return unreachable(syn, synPacket(syn), code);
  const segment = Buffer.concat([ports(reversed(syn)), Buffer.alloc(tcpHeaderBytes - 4)]);
  segment.writeUInt32BE((syn.segment.readUInt32BE(4) + 1) >>> 0, 8);
  // A header of five words, with RST and ACK.
  segment.writeUInt16BE(0x5014, 12);
  return ipPacket(reversed(syn), protocols.tcp, withChecksum(reversed(syn), protocols.tcp, segment));
}

/** The answer to a datagram that failed with this code of Node's. */
export function datagramRejection(datagram: Endpoints, code: string | undefined): Buffer {
  const header = Buffer.concat([ports(datagram), Buffer.from([0, 8, 0, 0])]);
  return unreachable(datagram, ipPacket(datagram, protocols.udp, header), code);
}

/** Node's code → the code of "destination unreachable" in ICMP (RFC 792) and ICMPv6 (RFC 4443). */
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

/** The kernel fills in the checksum of an IPv4 header that it sends, and does not check that of a quoted one. */
function ipPacket(endpoints: Endpoints, protocol: number, payload: Buffer): Buffer {
  const hopLimit = 64;
  const head = isIpv4(endpoints)
    ? [0x45, 0, ...word(20 + payload.length), 0, 0, 0, 0, hopLimit, protocol, 0, 0]
    : [0x60, 0, 0, 0, ...word(payload.length), protocol, hopLimit];
  return Buffer.concat([Buffer.from(head), addresses(endpoints), payload]);
}

/** RFC 1071. All protocols but ICMP include a pseudo-header. */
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
