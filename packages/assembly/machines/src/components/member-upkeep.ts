/**
 * This component maintains the machine's own store member. It updates the member's peer URL if the machine's address
 * has changed, and has the member promoted when there are enough learners. It exits once the member is a voter with the
 * correct URL, so it adds no overhead on a voter.
 */
import { createTaskGroup, repeat } from '@flotilla/base';
import {
  type Component,
  type StoreTlsFiles,
  requireProvided,
  readMachineRecord,
  stateDirectoryAt,
} from '@flotilla/cluster';
import {
  type OwnMember,
  type StoreAdmin,
  learnersDue,
  listMembers,
  markCandidate,
  promoteLearners,
} from '../membership/members.ts';

export interface MemberUpkeepOptions extends OwnMember {
  readonly stateDirectory: string;
  readonly tls: StoreTlsFiles | undefined;
}

const periodMs = 1_000;

export const memberUpkeep: Component<MemberUpkeepOptions> = {
  start({ name, peerUrl, stateDirectory, tls }, context) {
    const { clock, shared } = context;
    const { etcd } = requireProvided(shared.admin, "the administrator's client");
    const [logger, state, group] = [context.logger(), stateDirectoryAt(stateDirectory), createTaskGroup()];
    const store: StoreAdmin = { etcd, tls, clock, signal: group.signal };
    let isCandidate = false;

    /**
     * Updates the member's peer URL, and promotes learners if a promotion is due.
     * @returns true if the member is a voter, so that nothing is left to do
     */
    async function reconcile(): Promise<boolean> {
      const members = await listMembers(store);
      const own = members.find((member) => member.name === name);
      if (!own) return false;
      if (own.peerUrls.join() !== peerUrl) {
        await etcd.cluster.memberUpdate({ id: own.id, peerUrls: [peerUrl] }, { signal: group.signal });
        logger.info("updated this member's peer URL", { from: own.peerUrls.join(), to: peerUrl });
      }
      if (!own.isLearner) return true;
      if (!isCandidate && readMachineRecord(state)?.isComplete !== true) return false;
      if (!isCandidate) await markCandidate(store, own);
      isCandidate = true;
      if ((await learnersDue(store, members)).length > 0) await promoteLearners(store);
      return false;
    }

    const warning = { logger, message: "failed to reconcile this server's member" };
    group.run('member upkeep', (signal) =>
      repeat(async () => ((await reconcile()) ? 'stop' : undefined), { clock, signal, periodMs, warning }),
    );
    return Promise.resolve(group);
  },
};
