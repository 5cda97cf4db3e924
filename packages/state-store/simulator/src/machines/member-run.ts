/** The state of one simulated member process, from its start until it exits or is killed. */
import type { Member } from '@flotilla/store-server';
import type { ObservedRaft } from '../checks/observed-raft.ts';
import type { Process } from '../environment/process.ts';
import type { Services } from './services.ts';

export interface MemberRun {
  readonly process: Process;
  readonly number: number;
  raft: ObservedRaft | undefined;
  member: Member | undefined;
  services: Services | undefined;
  /** The number of log writes in progress. A crash can leave these writes incomplete. */
  writesUnderWay: number;
  receivesSnapshot: boolean;
}
