/**
 * Declares the interface to the network between members, which the Raft driver uses. It is implemented by the gRPC
 * transport and by the simulated network.
 */
import type { Message, NodeId, SnapshotMessage } from '@flotilla/raft';

/** A Raft snapshot message together with the chunks of the state that it refers to. */
export interface SnapshotTransfer {
  readonly message: SnapshotMessage;
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** The id and peer URLs of another member. */
export interface Peer {
  readonly id: NodeId;
  readonly peerUrls: readonly string[];
}

/** A member's current term, and the index of its last synced entry. */
export interface LogPosition {
  readonly term: number;
  readonly lastIndex: number;
}

/** The facts about its data that a member announces on every connection. */
export interface Greeting extends LogPosition {
  /** The id of the history to which the member is admitted. */
  readonly history: string;
  readonly revision: number;
}

export interface Caller extends Peer, Greeting {
  readonly clusterId: bigint;
}

/** Milliseconds after which a peer that has not answered an introduction counts as unreachable. */
export const introductionTimeoutMs = 2000;

export interface PeerTransport {
  /**
   * Sets the list of other members. The transport connects to new members, disconnects from removed ones, and
   * reconnects to a member whose URLs changed. The list is empty before the first call.
   */
  setPeers(peers: readonly Peer[]): void;
  /**
   * Queues Raft messages for sending. A message that cannot be queued is dropped, and its receiver is reported as
   * unreachable.
   */
  send(messages: readonly Message[]): void;
  /** Streams a snapshot; rejects if it did not arrive in full. */
  sendSnapshot(transfer: SnapshotTransfer, signal: AbortSignal): Promise<void>;
  /**
   * Sends a query to another member and returns its response. Rejects if that member is unreachable or refuses the
   * query, such as a lease query when it is not the leader.
   */
  ask(to: NodeId, question: Uint8Array, signal: AbortSignal): Promise<Uint8Array>;
  /** Sends an introduction to whichever member listens at the peer's URL, and returns that member's. Needs no link. */
  introduce(peer: Peer, introduction: Uint8Array, signal: AbortSignal): Promise<Uint8Array>;
  /** Whether messages to a member can be sent now. */
  connected(to: NodeId): boolean;
  close(): Promise<void>;
}

/** The facts that a joining member learns about another member. */
export interface KnownMember extends Peer {
  /** The member's name, or an empty string if it has never started. */
  readonly name: string;
  readonly isLearner: boolean;
}

/** The callbacks through which the transport queries its member and delivers messages and connection events to it. */
export interface PeerReceiver {
  /** Returns this member's peer URLs, which are announced on every connection. */
  peerUrls(): readonly string[];
  greeting(): Greeting;
  /** Takes a peer's introduction, and returns this member's. Throws if the introduction is malformed. */
  introduce(introduction: Uint8Array): Uint8Array;
  /** Returns the reason for refusing a peer, unless both members are admitted to one history. Call this first. */
  refusal(caller: Caller): string | undefined;
  receive(messages: readonly Message[]): void;
  /** Called when messages to a member were dropped. */
  unreachable(id: NodeId): void;
  /** Called when a member's connection broke and its port refuses connections: its process is dead. */
  dead(id: NodeId): void;
  /** Called when a member is reachable again. */
  alive(id: NodeId): void;
  /**
   * Decides whether a peer may connect. An unknown peer may, because this member may be lagging and need that peer's
   * entries. A removed member may not.
   */
  standing(peer: Peer): 'member' | 'removed';
  /**
   * Checks the log position that a connecting member reports. If that member has lost acknowledged entries, returns
   * the reason why it must stop.
   */
  admit(from: NodeId, position: LogPosition): string | undefined;
  /** Called when another member reports that this member has lost acknowledged entries and must stop. */
  expelled(reason: string): void;
  /** Called when another member reports that this one was removed from the cluster. */
  removed(): void;
  /**
   * Returns the member list for a joining member. The list is empty until the applied state has a membership, because
   * the members named in the command-line flags may be out of date.
   */
  members(): readonly KnownMember[];
  /** Whether the log has an unapplied membership change. */
  isChanging(): boolean;
  receiveSnapshot(transfer: SnapshotTransfer): Promise<void>;
  answer(from: NodeId, question: Uint8Array): Promise<Uint8Array>;
}
