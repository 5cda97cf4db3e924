/**
 * Defines `flotilla.v1.Peer`, the gRPC service that members use among themselves. Its messages are raw byte frames
 * (`frame.ts`). The cluster id, sender, receiver and protocol version are sent as call metadata, and are checked before
 * any frame is read.
 */
import { urlProblem } from '../cluster/urls.ts';
import type { BidiMethod, CallContext, Codec, UnaryMethod } from '@flotilla/wire';
import type { Greeting } from './transport.ts';

type Bytes = Codec<Uint8Array, Uint8Array>;
const bytes: Bytes = { encode: (message) => message, decode: (message) => message };

type BytesBidi = BidiMethod<Uint8Array, Uint8Array, Uint8Array, Uint8Array>;
type BytesUnary = UnaryMethod<Uint8Array, Uint8Array, Uint8Array, Uint8Array>;

const exchange: BytesBidi = { kind: 'bidi', path: '/flotilla.v1.Peer/Exchange', request: bytes, response: bytes };
const snapshot: BytesBidi = { kind: 'bidi', path: '/flotilla.v1.Peer/Snapshot', request: bytes, response: bytes };
const members: BytesUnary = { kind: 'unary', path: '/flotilla.v1.Peer/Members', request: bytes, response: bytes };
const introduce: BytesUnary = { kind: 'unary', path: '/flotilla.v1.Peer/Introduce', request: bytes, response: bytes };
const ask: BytesUnary = { kind: 'unary', path: '/flotilla.v1.Peer/Ask', request: bytes, response: bytes };

export const peerService = {
  /**
   * The caller streams frames of Raft messages. The receiver replies once, to accept the caller and to report the
   * length of its own log.
   */
  Exchange: exchange,
  /**
   * Streams a snapshot: first the Raft snapshot message, then the state in chunks. The receiver acknowledges with one
   * empty frame.
   */
  Snapshot: snapshot,
  /** A request to another member; most can be served only by the leader. */
  Ask: ask,
  /** Returns the cluster id and the members, for a joining member that has no id yet. */
  Members: members,
  /** Exchanges the identities of two data directories. Members use it before they are admitted to a cluster. */
  Introduce: introduce,
} as const;

/** The metadata that a member sends with each peer call, to identify itself and the member that it expects to reach. */
export interface Hello extends Greeting {
  readonly clusterId: bigint;
  readonly from: bigint;
  readonly to: bigint;
  /** The URLs at which the caller can be reached. */
  readonly peerUrls: readonly string[];
  /** A random ID that the caller chooses whenever it starts. */
  readonly runId: string;
}

const protocolVersion = '1';

export function helloMetadata(hello: Hello): Readonly<Record<string, string>> {
  return {
    'flotilla-protocol': protocolVersion,
    'flotilla-cluster': hello.clusterId.toString(16),
    'flotilla-from': hello.from.toString(16),
    'flotilla-to': hello.to.toString(16),
    'flotilla-history': hello.history,
    'flotilla-revision': String(hello.revision),
    'flotilla-term': String(hello.term),
    'flotilla-last-index': String(hello.lastIndex),
    'flotilla-peer-urls': hello.peerUrls.join(','),
    'flotilla-run': hello.runId,
  };
}

/**
 * Returns the error message with which a removed member is rejected. The removed member stops only if it receives
 * exactly this text.
 */
export function removedText(id: bigint): string {
  return `the member ${id.toString(16)} has been permanently removed from the cluster`;
}

/** Parses the caller's identity from the call metadata. Returns an error message if it is missing or invalid. */
export function readHello(context: CallContext): Hello | string {
  const version = context.metadata('flotilla-protocol');
  if (version !== protocolVersion)
    return `the peer speaks protocol version ${version ?? 'none'}, not ${protocolVersion}`;
  const ids = ['flotilla-cluster', 'flotilla-from', 'flotilla-to'].map((key) => {
    const text = context.metadata(key) ?? '';
    return /^[0-9a-f]{1,16}$/.test(text) ? BigInt(`0x${text}`) : undefined;
  });
  const [clusterId, from, to] = ids;
  const lastIndex = Number(context.metadata('flotilla-last-index'));
  const term = Number(context.metadata('flotilla-term'));
  const revision = Number(context.metadata('flotilla-revision'));
  const history = context.metadata('flotilla-history') ?? '';
  const hasGreeting = /^[0-9a-f]{16}$/.test(history) && [lastIndex, term, revision].every(Number.isSafeInteger);
  if (clusterId === undefined || from === undefined || to === undefined || !hasGreeting) {
    return 'the peer sent no identity';
  }
  const peerUrls = (context.metadata('flotilla-peer-urls') ?? '').split(',');
  if (peerUrls.some((url) => urlProblem(url) !== undefined)) return 'the peer sent no peer URLs';
  return {
    clusterId,
    from,
    to,
    history,
    revision,
    term,
    lastIndex,
    peerUrls,
    runId: context.metadata('flotilla-run') ?? '',
  };
}

/** Maximum size in bytes of a gRPC message between members. */
export const maxPeerMessageBytes = 256 * 1024 * 1024;
