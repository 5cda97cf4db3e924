/**
 * Determines this member's id and its cluster's id before the member starts. An existing data directory records them.
 * Without one, a member of a new cluster derives them from the flags, and a joining member queries the other members.
 * It finds itself in their responses by its peer URLs, the only thing that both sides know.
 *
 * One response is not enough. A removed member may have had the same URLs, and a lagging member may know neither that
 * the old member was removed nor that it ever started. A new member that reused the old id with an empty log could vote
 * twice in a term, and would lack entries that the old member had acknowledged.
 *
 * Therefore half of the voters (rounded up) must report the same membership, with no conf change pending in their logs.
 * Any majority that committed the removal includes, apart from the removed member, at least one voter from any such
 * half. So no change was committed that these voters do not know about. Adding this member required the same number of
 * voters.
 */
import { type Clock, OperatingError, errorMessageOf } from '@flotilla/base';
import type { Files } from '../log/files.ts';
import { dataLostError } from '../identity/remedies.ts';
import { idText, lostQuorumRemedy } from '../log/startup-errors.ts';
import { type StoreSettings, checkInitialCluster } from '../config/options.ts';
import type { KnownMember } from '../transport/transport.ts';
import { settleAlone } from './force-new-cluster.ts';
import { type ClusterMember, type Membership, byId, clusterIdOf } from '../cluster/membership.ts';
import { readStoredMembership } from './stored-membership.ts';

/** A member's response to a membership query: the cluster id and the members, as that member knows them. */
export interface KnownCluster {
  /** The member that sent this response. */
  readonly from: bigint;
  readonly clusterId: bigint;
  /** The cluster's members. Empty if the responding member is itself joining and has no state yet. */
  readonly members: readonly KnownMember[];
  /** True if the responding member's log has a conf change that is not applied yet. */
  readonly isChanging: boolean;
}

/** A group of responses that report the same membership, ignoring member names. */
interface Agreement {
  readonly membership: Membership;
  readonly answers: readonly KnownCluster[];
}

export interface JoiningOptions {
  readonly files: Files;
  /** Queries the member at a peer URL for its view of the cluster. */
  readonly ask: (peerUrl: string) => Promise<KnownCluster>;
  /** How long to keep retrying until enough other members confirm this member. Default: no retries. */
  readonly timeout?: { readonly clock: Clock; readonly ms: number };
}

/** Milliseconds to wait before querying the other members again. */
const pauseMs = 250;

/**
 * Returns the settings with the membership that the member starts with.
 * @throws OperatingError `FORCE_REFUSED` for `--force-new-cluster` without data; `JOIN_FAILED` if no peer is reachable,
 * or the cluster and the flags disagree; `DATA_LOST` if the member has run before with data that it no longer has.
 */
export async function settleMembership(settings: StoreSettings, options: JoiningOptions): Promise<StoreSettings> {
  if (settings.forceNewCluster) return await settleAlone(settings, options.files);
  const stored = await readStoredMembership(settings, options.files);
  if (stored) return { ...settings, membership: stored };
  checkInitialCluster(settings);
  if (settings.initialClusterState === 'new') return settings;
  return { ...settings, membership: await join(settings, options) };
}

/**
 * Queries the other members for the membership, and retries until the timeout. Retries are needed because all members
 * may be starting at the same time, and then do not respond or have not applied their logs yet.
 */
async function join(settings: StoreSettings, { ask, timeout }: JoiningOptions): Promise<Membership> {
  const flags = settings.membership;
  const urls = flags.members.filter(({ id }) => id !== flags.self.id).flatMap(({ peerUrls }) => peerUrls);
  if (urls.length === 0) throw joinFailed('it lists no other member');
  const sinceMs = timeout?.clock.monotonicMs() ?? 0;
  for (;;) {
    const found = await askEach(flags, urls, ask);
    if (!('problems' in found)) return found;
    if (!timeout || timeout.clock.monotonicMs() - sinceMs >= timeout.ms) throw explain(settings, found);
    await new Promise<void>((resolve) => void timeout.clock.after(pauseMs, resolve));
  }
}

/** The reasons why a member cannot join yet, and the responses that it has received. */
interface Obstacles {
  readonly problems: readonly string[];
  readonly heard: readonly KnownCluster[];
}

/** Reports lost data if every peer that knows the members lists one that has already run at this member's URLs. */
function explain(settings: StoreSettings, { problems, heard }: Obstacles): OperatingError {
  const { peerUrls } = settings.membership.self;
  const listed = heard
    .filter(({ members }) => members.length > 0)
    .map(({ members }) => members.find((member) => member.name !== '' && sameUrls(member.peerUrls, peerUrls)));
  const [before] = listed;
  if (!before || listed.some((member) => member?.id !== before.id)) return joinFailed(problems.join('; '));
  const evidence = `its peers know it as ${before.name}, but its data directory is empty`;
  return dataLostError(settings, { id: idText(before.id), evidence });
}

/** Queries each peer URL once. Returns the membership on which enough voters agree, or else the obstacles. */
async function askEach(
  flags: Membership,
  urls: readonly string[],
  ask: JoiningOptions['ask'],
): Promise<Membership | Obstacles> {
  const problems: string[] = [];
  const heard: KnownCluster[] = [];
  const agreements = new Map<string, Agreement>();
  const answers = await Promise.allSettled(urls.map(ask));
  for (const [i, answer] of answers.entries()) {
    if (answer.status === 'fulfilled') heard.push(answer.value);
    const found = answer.status === 'fulfilled' ? match(flags, answer.value) : errorMessageOf(answer.reason);
    if (typeof found === 'string') problems.push(`${urls[i]}: ${found}`);
    else if (answer.status === 'fulfilled') agree(agreements, found, answer.value);
  }
  for (const agreement of agreements.values()) {
    const problem = problemOf(agreement, heard);
    if (problem === undefined) return agreement.membership;
    problems.push(problem);
  }
  return { problems, heard };
}

function agree(agreements: Map<string, Agreement>, membership: Membership, answer: KnownCluster): void {
  const members = membership.members.map(({ id, peerUrls, isLearner }) => `${id}@${peerUrls.join('+')}/${isLearner}`);
  const text = `${membership.clusterId} ${members.join()}`;
  const { answers = [] } = agreements.get(text) ?? {};
  agreements.set(text, { membership, answers: [...answers, answer] });
}

/**
 * Checks whether the other members' responses confirm the member list with which this member wants to join. Returns
 * undefined if they do, and otherwise the reason why it cannot join yet.
 */
function problemOf(
  { membership: { members, self }, answers }: Agreement,
  heard: readonly KnownCluster[],
): string | undefined {
  const known = heard.flatMap((answer) => answer.members);
  if (known.some(({ id, name }) => id === self.id && name !== '')) {
    // The cluster knows this member's name, which it learns only when the member first starts. So this member has run
    // before and has since lost its log, including its votes and acknowledgements. Rejoining under its old id could
    // violate Raft's safety guarantees.
    return `this member (${self.id.toString(16)}) has already been started, and has lost its data directory: remove it, add it again`;
  }
  const voters = new Set(members.filter(({ isLearner }) => !isLearner).map(({ id }) => id));
  const needed = Math.ceil(voters.size / 2);
  const agreeing = votersOf(voters, answers);
  if (agreeing < needed)
    return `${agreeing} of ${voters.size} voters agree with the member list in the flags, but ${needed} must`;
  // Wait for a pending conf change only if a majority of the voters responded. Otherwise the change may need this
  // member's vote to commit, and waiting would deadlock.
  const canDecide = 2 * votersOf(voters, heard) > voters.size;
  if (canDecide && answers.some(({ isChanging }) => isChanging)) return 'a membership change is in progress';
  return undefined;
}

/** Returns the number of distinct voters that sent one of the given responses. */
function votersOf(voters: ReadonlySet<bigint>, answers: readonly KnownCluster[]): number {
  return new Set(answers.map(({ from }) => from).filter((id) => voters.has(id))).size;
}

function joinFailed(why: string): OperatingError {
  return new OperatingError(
    'JOIN_FAILED',
    `the cluster that --initial-cluster describes can't be joined (${why}): add this member first (etcdctl member add), and ` +
      `set --initial-cluster to the full member list that it prints. ${lostQuorumRemedy}`,
  );
}

/**
 * Uses peer URLs to pair each member in `--initial-cluster` with a member that the running cluster has reported.
 * Returns the membership with the cluster's ids, or a string that describes the mismatch.
 */
function match(flags: Membership, { clusterId, members }: KnownCluster): Membership | string {
  if (members.length === 0) return 'it has not learned the member list yet';
  if (members.length !== flags.members.length) {
    return `member count is unequal: the flags name ${flags.members.length}, the cluster has ${members.length}`;
  }
  const matched: ClusterMember[] = [];
  for (const { name, peerUrls } of flags.members) {
    const found = members.find((member) => sameUrls(member.peerUrls, peerUrls));
    if (!found) return `unmatched member while checking PeerURLs: the cluster has none at ${peerUrls.join()}`;
    matched.push({ id: found.id, name, peerUrls, isLearner: found.isLearner });
  }
  const self = matched.find(({ name }) => name === flags.self.name);
  if (!self) return 'the flags do not list this member';
  // An initial member that starts late may receive the log from its first entry, and no snapshot that lists the members.
  const isInitial = clusterId === clusterIdOf(matched.map(({ id }) => id));
  return { clusterId, members: matched.sort((a, b) => byId(a.id, b.id)), self, isInitial };
}

function sameUrls(a: readonly string[], b: readonly string[]): boolean {
  return [...a].sort().join() === [...b].sort().join();
}
