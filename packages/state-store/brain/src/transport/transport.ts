/** The network between members, as the driver uses it. gRPC implements it, and so does the simulated network. */
import type { Message, NodeId, SnapshotMessage } from '@flotilla/raft';

/** The state that accompanies a snapshot message. */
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
  /** Queues the messages of one turn. A message that can't be queued is dropped, and its receiver reported unreachable. */
  send(messages: readonly Message[]): void;
  /** Streams a snapshot; rejects if it did not arrive in full. */
  sendSnapshot(transfer: SnapshotTransfer, signal: AbortSignal): Promise<void>;
  /** Sends a request to the presumed leader; rejects if that member is unreachable or is not the leader. */
  ask(to: NodeId, question: Uint8Array, signal: AbortSignal): Promise<Uint8Array>;
  /** Whether messages to a member can be sent now. */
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
  /** Called when messages to a member were dropped. */
  unreachable(id: NodeId): void;
  /** Called when a member's connection broke and its port refuses connections: its process is dead. */
  dead(id: NodeId): void;
  /** Called when a member is reachable again. */
  alive(id: NodeId): void;
  /**
   * Decides whether a member may connect. An unknown member may, because this member may be behind and need its
   * entries. A removed member may not.
   */
  standing(peer: Peer): 'member' | 'removed';
  /** Checks the log length that a connecting member reports. Returns a reason if that member must stop. */
  admit(from: NodeId, lastIndex: number): string | undefined;
  /** Called when another member has determined that this one must stop. */
  expelled(reason: string): void;
  /** Called when another member reports that this one was removed from the cluster. */
  removed(): void;
  /** The members, for a joining member. Empty until the state knows them, because the flags may be out of date. */
  members(): readonly KnownMember[];
  /** Whether the log has an unapplied membership change. */
  isChanging(): boolean;
  receiveSnapshot(transfer: SnapshotTransfer): Promise<void>;
  answer(from: NodeId, question: Uint8Array): Promise<Uint8Array>;
}
