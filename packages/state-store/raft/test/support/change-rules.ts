/**
 * An exhaustive model checker for the membership change rules in `membership.ts`. It models only a minimal part of
 * Raft, so it can explore every state that two members can reach within a few terms and entries.
 *
 * Messages are not modeled: a message that arrives late is equivalent to one that is sent late. A crashed member keeps
 * its whole log, but may restart from any earlier applied state and without its commit index.
 */

/**
 * The rules that keep membership changes from overlapping. If a rule is turned off, two members may commit different
 * histories.
 */
export interface ChangeRules {
  /** A leader does not append a membership change while its log contains an unapplied change. */
  readonly oneAtATime: boolean;
  /** A member does not campaign until it has applied every membership change that it knows to be committed. */
  readonly appliesBeforeCampaigns: boolean;
  /** A member with two membership changes in its log infers that the first change is committed. */
  readonly twoProveOne: boolean;
  /** A leader does not append a membership change until it has committed an entry of its own term. */
  readonly ownTermFirst: boolean;
}

export interface Bounds {
  readonly terms: number;
  /** Maximum number of entries in a member's log. */
  readonly entries: number;
}

/**
 * A log entry. `voters` is the new voter set as a bit mask with one bit per member, or 0 if the entry is not a
 * membership change.
 */
interface Entry {
  readonly term: number;
  readonly voters: number;
}

interface One {
  readonly term: number;
  readonly vote: number;
  readonly role: 'follower' | 'candidate' | 'leader';
  /** The members that have voted for this member, as a bit mask. */
  readonly votes: number;
  readonly log: readonly Entry[];
  readonly commit: number;
  readonly applied: number;
  /** On a leader, the number of its log entries that the other member has acknowledged. */
  readonly match: number;
}

/** One state of the model: the state of both members, and every entry that has ever been committed. */
interface Situation {
  readonly ones: readonly One[];
  readonly decided: readonly Entry[];
}

const ids = [0, 1];
const nobody = -1;
/** The initial voter set as a bit mask. It contains only the first member. */
const firstVoters = 1;
const fresh: One = { term: 0, vote: nobody, role: 'follower', votes: 0, log: [], commit: 0, applied: 0, match: 0 };

export interface Exploration {
  /**
   * True if a state is reachable in which two members have committed different histories, or one term has two leaders.
   */
  readonly breaks: boolean;
  readonly situations: number;
}

/** Explores every state that is reachable within `bounds`, and stops at the first safety violation. */
export function explore(rules: ChangeRules, bounds: Bounds): Exploration {
  const start: Situation = { ones: ids.map(() => fresh), decided: [] };
  const known = new Set([formatSituation(start)]);
  const open = [start];
  for (let one = open.pop(); one; one = open.pop()) {
    for (const next of successors(one, rules, bounds)) {
      if (next === 'broken') return { breaks: true, situations: known.size };
      const text = formatSituation(next);
      if (known.has(text)) continue;
      known.add(text);
      open.push(next);
    }
  }
  return { breaks: false, situations: known.size };
}

function* successors(situation: Situation, rules: ChangeRules, bounds: Bounds): Generator<Situation | 'broken'> {
  for (const id of ids) {
    const one = situation.ones[id] as One;
    if (one.applied < one.commit) yield put(situation, id, { applied: one.applied + 1 });
    yield* crashes(situation, id, rules);
    if (one.role !== 'leader' && one.term < bounds.terms && mayCampaign(one, id, rules)) {
      const term = one.term + 1;
      yield put(situation, id, { term, vote: id, role: 'candidate', votes: 1 << id, match: 0 });
    }
    if (one.role === 'candidate') yield* election(situation, id, bounds);
    if (one.role === 'leader') yield* leading(situation, id, rules, bounds);
  }
}

function* crashes(situation: Situation, id: number, { twoProveOne }: ChangeRules): Generator<Situation | 'broken'> {
  const one = situation.ones[id] as One;
  const proven = twoProveOne ? lastButOneChange(one.log) : 0;
  for (let applied = 0; applied <= one.applied; applied++) {
    const back = put(situation, id, { role: 'follower', votes: 0, match: 0, applied, commit: applied });
    yield commitTo(back, id, proven);
  }
}

function* election(situation: Situation, id: number, { entries }: Bounds): Generator<Situation | 'broken'> {
  const one = situation.ones[id] as One;
  const other = situation.ones[1 - id] as One;
  const voters = votersOf(one);
  if (isMajority(one.votes, voters) && one.log.length < entries) {
    if (other.role === 'leader' && other.term === one.term) yield 'broken';
    yield put(situation, id, { role: 'leader', votes: 0, log: [...one.log, { term: one.term, voters: 0 }] });
  }
  const isAsked = (voters & (1 << (1 - id))) !== 0 && one.votes === 1 << id;
  const isFree = other.role !== 'leader' && [nobody, id].includes(other.vote);
  const joins = other.term < one.term || (other.term === one.term && isFree);
  if (!isAsked || !joins || !isAsComplete(one.log, other.log)) return;
  const voted = put(situation, 1 - id, { term: one.term, vote: id, role: 'follower', votes: 0, match: 0 });
  yield put(voted, id, { votes: one.votes | (1 << (1 - id)) });
}

function* leading(
  situation: Situation,
  id: number,
  rules: ChangeRules,
  { entries }: Bounds,
): Generator<Situation | 'broken'> {
  const one = situation.ones[id] as One;
  const voters = votersOf(one);
  if (one.log.length < entries && mayChange(one, rules)) {
    for (const changed of ids.map((member) => voters ^ (1 << member))) {
      if (changed !== 0) yield put(situation, id, { log: [...one.log, { term: one.term, voters: changed }] });
    }
  }
  for (let index = one.commit + 1; index <= one.log.length; index++) {
    const holders = (1 << id) | (one.match >= index ? 1 << (1 - id) : 0);
    if (one.log[index - 1]?.term === one.term && isMajority(holders, voters)) yield commitTo(situation, id, index);
  }
  if ((situation.ones[1 - id] as One).term > one.term) return;
  for (let length = 1; length <= one.log.length; length++) {
    for (const commit of commitsBeside(one, length, rules)) yield append(situation, id, { length, commit });
  }
}

/**
 * Returns the commit indexes that a leader may have sent along with its first `length` entries. Under the `oneAtATime`
 * rule, the leader had already applied all membership changes among those entries except the last.
 */
function commitsBeside({ log, commit }: One, length: number, { oneAtATime }: ChangeRules): readonly number[] {
  const least = oneAtATime ? lastButOneChange(log.slice(0, length)) : 0;
  return [...new Set([least, Math.min(commit, length)])];
}

/**
 * Replicates the first `length` entries of the leader's log to the other member, which acknowledges them. Returns
 * 'broken' if that contradicts a committed entry.
 */
function append(
  situation: Situation,
  leader: number,
  { length, commit }: { readonly length: number; readonly commit: number },
): Situation | 'broken' {
  const { log, term, match } = situation.ones[leader] as One;
  const other = situation.ones[1 - leader] as One;
  const agreed = log.slice(0, length).every((entry, i) => other.log[i]?.term === entry.term);
  const vote = other.term < term ? nobody : other.vote;
  const taken = put(situation, 1 - leader, {
    term,
    vote,
    role: 'follower',
    votes: 0,
    match: 0,
    log: agreed ? other.log : log.slice(0, length),
  });
  const confirmed = put(taken, leader, { match: Math.max(match, length) });
  const isCut =
    !agreed && other.log.slice(0, other.commit).some((entry, i) => i >= length || log[i]?.term !== entry.term);
  return isCut ? 'broken' : commitTo(confirmed, 1 - leader, commit);
}

function commitTo(situation: Situation, id: number, index: number): Situation | 'broken' {
  const { log, commit } = situation.ones[id] as One;
  if (index <= commit) return situation;
  const entries = log.slice(0, index);
  const differs = entries.some((entry, i) => {
    const decided = situation.decided[i];
    return decided !== undefined && (decided.term !== entry.term || decided.voters !== entry.voters);
  });
  if (differs) return 'broken';
  const decided = entries.length > situation.decided.length ? entries : situation.decided;
  return put({ ones: situation.ones, decided }, id, { commit: index });
}

function put({ ones, decided }: Situation, id: number, change: Partial<One>): Situation {
  const one = ones[id] as One;
  // The fields are copied one by one, because spreading objects of many shapes would take longer than evaluating all
  // the rules.
  const { term = one.term, vote = one.vote, role = one.role, votes = one.votes, log = one.log } = change;
  const { commit = one.commit, applied = one.applied, match = one.match } = change;
  return { ones: ones.with(id, { term, vote, role, votes, log, commit, applied, match }), decided };
}

function votersOf({ log, applied }: One): number {
  return log.slice(0, applied).findLast(({ voters }) => voters !== 0)?.voters ?? firstVoters;
}

function mayCampaign(one: One, id: number, { appliesBeforeCampaigns }: ChangeRules): boolean {
  if ((votersOf(one) & (1 << id)) === 0) return false;
  const waits = one.log.slice(one.applied, one.commit).some(({ voters }) => voters !== 0);
  return !waits || !appliesBeforeCampaigns;
}

function mayChange({ log, applied, commit, term }: One, { oneAtATime, ownTermFirst }: ChangeRules): boolean {
  if (oneAtATime && log.slice(applied).some(({ voters }) => voters !== 0)) return false;
  return !ownTermFirst || log[commit - 1]?.term === term;
}

/** Returns the index of the second-to-last membership change in the log, or 0 if there are fewer than two changes. */
function lastButOneChange(log: readonly Entry[]): number {
  const last = log.findLastIndex(({ voters }) => voters !== 0);
  return last <= 0 ? 0 : log.slice(0, last).findLastIndex(({ voters }) => voters !== 0) + 1;
}

function isAsComplete(log: readonly Entry[], other: readonly Entry[]): boolean {
  const [term, otherTerm] = [log.at(-1)?.term ?? 0, other.at(-1)?.term ?? 0];
  return term > otherTerm || (term === otherTerm && log.length >= other.length);
}

function isMajority(holders: number, voters: number): boolean {
  return 2 * bitsOf(holders & voters) > bitsOf(voters);
}

function bitsOf(set: number): number {
  return (set & 1) + (set >> 1);
}

/** Encodes a state of the model as a compact string, with one character per number, for the set of visited states. */
function formatSituation({ ones, decided }: Situation): string {
  const numbers: number[] = [];
  const addLog = (log: readonly Entry[]): void => {
    numbers.push(log.length);
    for (const { term, voters } of log) numbers.push(term, voters);
  };
  for (const { term, vote, role, votes, log, commit, applied, match } of ones) {
    numbers.push(term, vote - nobody, role.charCodeAt(0), votes, commit, applied, match);
    addLog(log);
  }
  addLog(decided);
  return String.fromCharCode(...numbers);
}
