/**
 * Implements `/debug/vars`, which reports process variables and the Raft status under the names that Go's expvar and
 * etcd use.
 */
import { maxFileDescriptors } from '@flotilla/base';
import type { ProgressStatus, RaftStatus } from '@flotilla/raft';
import { idText } from '../log/startup-errors.ts';
import type { Member } from '../member/member.ts';

const roleNames: Readonly<Record<RaftStatus['role'], string>> = {
  leader: 'StateLeader',
  follower: 'StateFollower',
  candidate: 'StateCandidate',
  preCandidate: 'StatePreCandidate',
};

const stateNames: Readonly<Record<ProgressStatus['state'], string>> = {
  probe: 'StateProbe',
  replicate: 'StateReplicate',
  snapshot: 'StateSnapshot',
};

/**
 * Returns the content of `/debug/vars`. Memory is reported in bytes, using those fields of Go's MemStats that have an
 * equivalent in Node.js.
 */
export function debugVars({ raft }: Member): Readonly<Record<string, unknown>> {
  const { rss, heapTotal, heapUsed, external } = process.memoryUsage();
  return {
    cmdline: process.argv,
    file_descriptor_limit: process.platform === 'linux' ? maxFileDescriptors() : 0,
    memstats: { Alloc: heapUsed + external, Sys: rss, HeapAlloc: heapUsed, HeapSys: heapTotal },
    'raft.status': raftVars(raft.status()),
  };
}

function raftVars(status: RaftStatus): Readonly<Record<string, unknown>> {
  const { id, term, vote, commit, leader, role, applied, progress, transferee } = status;
  return {
    id: idText(id),
    term,
    vote: idText(vote),
    commit,
    lead: idText(leader),
    raftState: roleNames[role],
    applied,
    progress: Object.fromEntries(
      [...progress].map(([member, { match, next, state }]) => [
        idText(member),
        { match, next, state: stateNames[state] },
      ]),
    ),
    leadtransferee: idText(transferee),
  };
}
