/** The network between members, as the driver uses it. gRPC implements it, and so does the simulated network. */
import type { Message, NodeId, SnapshotMessage } from '@flotilla/raft';

/** State that travels beside a snapshot message. */
export interface SnapshotTransfer {
  readonly message: SnapshotMessage;
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** Another member, as the network knows it. */
export interface Peer {
  readonly id: NodeId;
  readonly peerUrls: readonly string[];
}

export interface PeerTransport {
  /**
   * Sets the list of other members. Links to new members are opened, links to removed ones are closed, and a link whose
   * URLs changed is reopened. The list is empty before the first call.
   */
  setPeers(peers: readonly Peer[]): void;
  /** Queues the messages of one turn. What can't be queued is dropped, and its receiver reported unreachable. */
  send(messages: readonly Message[]): void;
  /** Streams a snapshot; rejects when it did not arrive whole. */
  sendSnapshot(transfer: SnapshotTransfer, signal: AbortSignal): Promise<void>;
  /** Asks a member (the leader, as far as known); rejects when it can't be reached or does not lead. */
  ask(to: NodeId, question: Uint8Array, signal: AbortSignal): Promise<Uint8Array>;
  /** Whether messages to a member can leave now. */
  connected(to: NodeId): boolean;
  close(): Promise<void>;
}

/** The facts that a joining member learns about another member. */
export interface KnownMember extends Peer {
  /** Empty when it has not started yet. */
  readonly name: string;
  readonly isLearner: boolean;
}

/** Handlers for the messages of the network. */
export interface PeerReceiver {
  /** This member's own URLs; announced with every connection. */
  peerUrls(): readonly string[];
  /** The last entry that this member has synced; announced with every connection. */
  lastSyncedIndex(): number;
  receive(messages: readonly Message[]): void;
  /** Messages to a member were dropped. */
  unreachable(id: NodeId): void;
  /** A connection to a member broke and its port refuses: its process is dead. */
  dead(id: NodeId): void;
  /** A member can be reached again. */
  alive(id: NodeId): void;
  /**
   * Decides whether a member may connect. An unknown member may, because this member may be behind and need its
   * entries. A removed member may not.
   */
  standing(peer: Peer): 'member' | 'removed';
  /** Checks the log length that a connecting member reports. Returns a reason if that member must stop. */
  admit(from: NodeId, lastIndex: number): string | undefined;
  /** Another member found that this one must stop. */
  expelled(reason: string): void;
  /** Another member knows that this one was removed from the cluster. */
  removed(): void;
  /** The members, for a joining member. Empty until the state knows them, because the flags may be out of date. */
  members(): readonly KnownMember[];
  /** Whether a change of the members is in the log, and not applied. */
  isChanging(): boolean;
  receiveSnapshot(transfer: SnapshotTransfer): Promise<void>;
  answer(from: NodeId, question: Uint8Array): Promise<Uint8Array>;
}
