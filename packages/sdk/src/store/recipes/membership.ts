/**
 * Runs one process of a group, for queues and shards. The group elects one coordinator, which alone watches the members.
 * That keeps the cost of a change independent of their number.
 *
 *   NAME/members/UUID/LEASE   a member. It is the key of a lock that nobody else contends for
 *   NAME/coordinator/LEASE    the election
 */
import { randomUUID } from 'node:crypto';
import { decodeUtf8 } from '@flotilla/base';
import type { KeyValue } from '@flotilla/store-client';
import type { SessionOptions } from '../api.ts';
import type { Connection } from '../connection.ts';
import { lead, runTerms } from '../election.ts';
import type { LeasedFence } from '../fence.ts';
import { TaskGroup } from './task-group.ts';

interface Member extends SessionOptions {
  /** The group's name and a slash. */
  readonly prefix: string;
  /** The value of the member's key. */
  readonly value: string;
  /** Runs while this process is the coordinator. */
  coordinate(term: LeasedFence): Promise<void>;
  /** Spawns the member's work, again whenever it has joined anew. It stays a member until these tasks have ended. */
  serve(membership: LeasedFence, tasks: TaskGroup): void;
}

export function membersPrefix(prefix: string): string {
  return `${prefix}members/`;
}

/** Returns the last part of the key, which is the ID of a member or an item. */
export function idOf({ key }: KeyValue): string {
  return decodeUtf8(key).split('/').at(-1) ?? '';
}

/** Resolves when the signal is aborted or the client is closed, and the member has left. */
export async function runMember(connection: Connection, member: Member): Promise<void> {
  connection.closed.throwIfAborted();
  const { prefix } = member;
  const roles = new TaskGroup(member.signal, connection.closed);
  roles.spawn((signal) =>
    lead(connection, { ...member, signal, name: `${prefix}coordinator` }, (term) => member.coordinate(term)),
  );
  roles.spawn((signal) =>
    runTerms(connection, { ...member, signal, name: membersPrefix(prefix) + randomUUID() }, (membership) => {
      const tasks = new TaskGroup(membership.session.signal, signal);
      member.serve(membership, tasks);
      return tasks.join();
    }),
  );
  // Between two sessions, nothing else may be left that keeps the process running.
  const running = connection.clock.every(60_000, () => undefined);
  await roles.join().finally(() => running.cancel());
}
