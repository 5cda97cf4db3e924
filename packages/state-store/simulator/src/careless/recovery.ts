/**
 * The careless operator reads the members' messages at last, and follows them. A member is replaced, or a new cluster
 * forced, only if some message has advised that, and the latter only if the quorum is really lost. Afterwards all hosts
 * must serve as one cluster.
 */
import { type Host, readKeys } from './host.ts';
import { type Site, findMember } from './site.ts';

const settleMs = 8000;
const stepMs = 30_000;

/** Returns the reason why the store does not serve again, or undefined if it does. */
export async function followRemedies(site: Site): Promise<string | undefined> {
  const { hosts, simulation } = site;
  const isAdvised = (remedy: RegExp): boolean => [...simulation.printed].some((line) => remedy.test(line));
  for (const twin of site.twins.splice(0)) twin.kill();
  returnDirectories(site);
  for (const host of hosts) {
    const backup = site.backups.at(-1);
    host.downUntilMs = 0;
    if (backup && host.directory.volume.files.has('/data/restoring')) host.restore(backup);
  }
  await site.until(settleMs, () => hosts.every(({ member, isReady }) => isReady && member?.leadership.known));
  // A membership change that has timed out for the operator can still take effect.
  await site.until(settleMs, () => !site.hasOpenCalls);
  let via = await findServing(site);
  // The remedy for a lost quorum includes adding the other members again.
  const hasLostQuorum = !via;
  if (!via) {
    if (site.hasQuorum) return 'a quorum is running, but does not serve';
    if (!isAdvised(/--force-new-cluster/)) return 'the quorum is lost, and no member says what to do';
    via = await regainQuorum(site);
    if (!via) return 'the remedy for a lost quorum did not help';
  }
  // Dead members are replaced first, because a cluster that has one may refuse to grow.
  const { member } = via;
  const rank = (host: Host): number => (member && findMember(member, host) !== undefined ? 0 : 1);
  for (const host of (await findOutsiders(site, via)).toSorted((a, b) => rank(a) - rank(b))) {
    const isOwnCluster = (await site.write(host)) !== undefined;
    if (!isOwnCluster && !hasLostQuorum && !isAdvised(/member add|add a new member/))
      return `no member says how to bring ${host.name} back`;
    if (!(await replace(site, { host, via }))) return `replacing ${host.name} did not help`;
  }
  const [outsider] = await findOutsiders(site, via);
  return outsider && `${outsider.name} does not serve after all remedies`;
}

/** Undoes the swaps. */
function returnDirectories({ hosts }: Site): void {
  const misplaced = hosts.filter(({ url, directory }) => directory.home !== url);
  const directories = misplaced.map(({ directory }) => directory);
  for (const host of misplaced) host.mount(directories.find(({ home }) => home === host.url));
}

async function findServing(site: Site): Promise<Host | undefined> {
  let serving: Host | undefined;
  const isFound = async (): Promise<boolean> => {
    for (const host of site.leaders) if (!serving && (await site.write(host)) !== undefined) serving = host;
    return serving !== undefined;
  };
  await site.until(settleMs / 2, isFound);
  await site.until(stepMs, async () => (await isFound()) || !site.hasQuorum);
  return serving;
}

/** Returns the hosts that a write through `via` does not reach. */
async function findOutsiders(site: Site, via: Host): Promise<readonly Host[]> {
  let key: string | undefined;
  await site.until(stepMs, async () => (key = await site.write(via)) !== undefined);
  const outsiders = (): readonly Host[] =>
    site.hosts.filter(({ member, isReady }) => !isReady || !member || !readKeys(member).includes(key ?? ''));
  await site.until(settleMs, () => outsiders().every(({ process }) => !process));
  return outsiders();
}

async function regainQuorum(site: Site): Promise<Host | undefined> {
  const { hosts, simulation } = site;
  for (const host of hosts) stop(host);
  const newestFirst = hosts.toSorted((a, b) => b.directory.durableKeys.length - a.directory.durableKeys.length);
  for (const host of newestFirst) {
    simulation.trace.note('!', `forces a new cluster on ${host.name}`);
    host.start({ 'force-new-cluster': true });
    await site.until(stepMs, () => host.isReady || !host.process);
    if (!host.process) continue;
    simulation.marks.hit('remedy: new cluster forced');
    return await findServing(site);
  }
  simulation.marks.hit('remedy: all members restored or begun anew');
  const backup = site.backups.at(-1);
  for (const host of hosts) {
    host.mount();
    host.flags = { ...host.flags, ...site.foundingFlags };
    host.downUntilMs = 0;
    if (backup) host.restore(backup);
  }
  return (await site.until(stepMs, () => hosts.every(({ isReady }) => isReady))) ? await findServing(site) : undefined;
}

async function replace(site: Site, { host, via }: { readonly host: Host; readonly via: Host }): Promise<boolean> {
  site.simulation.trace.note('!', `replaces ${host.name} through ${via.name}`);
  site.simulation.marks.hit('remedy: member replaced');
  stop(host);
  if (!(await site.until(stepMs, () => site.remove(host, { via })))) return false;
  host.mount();
  await site.until(stepMs, async () => {
    const flags = await site.add(host, { via });
    host.flags = { ...host.flags, ...flags };
    return flags !== undefined;
  });
  host.downUntilMs = 0;
  return await site.until(stepMs, () => host.isReady);
}

function stop(host: Host): void {
  host.kill();
  host.downUntilMs = Infinity;
}
