/** The mistakes of the careless operator, and the faults that happen meanwhile. */
import { Host } from './host.ts';
import { loseIdentity, turnBack } from './old-formats.ts';
import type { Site } from './site.ts';

/** @param host a random host */
export type Mishap = (site: Site, host: Host) => void | Promise<void>;

export const mistakes: Readonly<Record<string, Mishap>> = {
  'wipes a disk': wipe,
  'wipes disks during an outage'(site) {
    for (const host of site.hosts) crash(site, host);
    for (const host of someHosts(site)) wipe(site, host);
  },
  async 'wipes a disk while another member lags'(site, host) {
    const lagging = pickOther(site, host);
    keepDown(site, lagging, 2000);
    await site.wait(1500);
    for (const one of site.hosts) if (one !== lagging) keepDown(site, one, one === host ? 500 : 3000);
    wipe(site, host);
  },
  async 'interrupts a first start'(site, host) {
    wipe(site, host);
    host.start();
    await interrupt(site, host);
  },
  'swaps two directories'(site, host) {
    const other = pickOther(site, host);
    const { directory } = host;
    host.mount(other.directory);
    other.mount(directory);
  },
  'starts a copy beside the original'({ simulation, twins }, { name, url, flags, directory }) {
    const twin = new Host(simulation, { name: `${name}-copy${twins.length + 1}`, url, flags });
    twin.mount(directory.copy());
    twin.downUntilMs = simulation.scheduler.nowMs + simulation.chance.between(0, 1000);
    twins.push(twin);
  },
  async 'rolls a directory back'(site, host) {
    const { directory } = host;
    const copy = directory.copy();
    await site.wait(site.simulation.chance.magnitude(50, 2000));
    host.mount(copy);
    site.simulation.invariant.destroy(directory);
  },
  async 'restores some members, and interrupts some restores'(site, host) {
    const { chance } = site.simulation;
    await site.saveBackup(site.leaders[0] ?? host);
    const latest = site.backups.at(-1);
    if (!latest) return;
    if (chance.happens(0.5)) for (const one of site.hosts) crash(site, one);
    for (const one of someHosts(site)) {
      one.mount();
      one.flags = { ...one.flags, ...site.foundingFlags };
      one.restore(chance.happens(0.8) ? latest : chance.pick(site.backups), chance.happens(0.9) ? 0 : 1000);
      if (chance.happens(0.3)) await interrupt(site, one);
    }
  },
  async 'removes a member, and lets it restart'(site, host) {
    await site.remove(host, { via: pickOther(site, host) });
  },
  async 'replaces a member, and may skip a step'(site, host) {
    const { chance } = site.simulation;
    const via = pickOther(site, host);
    if (!(await site.remove(host, { via }))) return;
    const flags = await site.add(host, { via });
    if (chance.happens(0.85)) host.mount();
    if (chance.happens(0.85)) host.flags = { ...host.flags, ...flags };
  },
  'changes the initial flags'(site) {
    const { chance } = site.simulation;
    for (const host of someHosts(site)) {
      const flags = chance.pick<Host['flags']>([
        site.foundingFlags,
        { 'initial-cluster-state': 'existing' },
        { 'initial-cluster-state': 'new' },
        { 'initial-cluster': `${host.name}=${host.url}` },
      ]);
      host.flags = { ...host.flags, ...flags };
      host.kill();
    }
  },
  async 'forces a new cluster beside the old one'(site, host) {
    host.start({ 'force-new-cluster': true });
    if (site.simulation.chance.happens(0.3)) await interrupt(site, host);
  },
};

/**
 * A run has at most one of these, at a time when all directories belong to one history. Directories of format 0 from
 * two histories are beyond help, because nothing in them says so.
 */
export const upgrades: Readonly<Record<string, Mishap>> = {
  async 'upgrades from format 0, at any pace'(site) {
    for (const host of site.hosts) turnBack(host, 0);
    await restartSome(site);
  },
  async 'upgrades from format 1, and loses some identity files'(site) {
    const careless = someHosts(site);
    for (const host of site.hosts) turnBack(host, careless.includes(host) ? 0 : 1);
    await restartSome(site);
  },
  'loses the identity files of the newest format': (_, host) => loseIdentity(host),
};

/** Each of these faults has ended when its function returns, except that a crashed host stays down for a while. */
export const faults: Readonly<Record<string, Mishap>> = {
  crash,
  'crash of a leader': (site, host) => crash(site, site.leaders[0] ?? host),
  async partition(site) {
    const { ports, chance } = site.simulation;
    const side = someHosts(site);
    for (const { name } of site.hosts.filter((host) => !side.includes(host))) {
      for (const host of side) {
        ports.network.cut(name, host.name);
        if (chance.happens(0.8)) ports.network.cut(host.name, name);
      }
    }
    await site.wait(chance.magnitude(100, 4000));
    ports.network.heal();
  },
  async pause(site, { process }) {
    process?.pause();
    await site.wait(site.simulation.chance.magnitude(50, 2500));
    process?.resume();
  },
  async 'disk trouble'(site, { drive }) {
    const { chance } = site.simulation;
    const forMs = chance.magnitude(50, 1500);
    chance.pick([() => drive.fill(), () => drive.stall(forMs), () => void (drive.failsNextSync = true)])();
    await site.wait(forMs);
    drive.makeSpace();
    drive.failsNextSync = false;
  },
};

function wipe({ simulation }: Site, host: Host): void {
  simulation.trace.note(host.name, 'is wiped');
  simulation.invariant.destroy(host.directory);
  host.mount();
}

function crash(site: Site, host: Host): void {
  keepDown(site, host, site.simulation.chance.magnitude(20, 3000));
}

function keepDown({ simulation: { chance, scheduler } }: Site, host: Host, forMs: number): void {
  host.kill({ losesPower: chance.happens(0.5) });
  host.downUntilMs = scheduler.nowMs + forMs;
}

/** Keeps some hosts down for a while, and interrupts the start of others. */
async function restartSome(site: Site): Promise<void> {
  const { chance } = site.simulation;
  const prompt = someHosts(site);
  for (const host of site.hosts) keepDown(site, host, prompt.includes(host) ? 0 : chance.magnitude(100, 5000));
  for (const host of prompt) host.start();
  await site.wait(chance.magnitude(1, 500));
  await Promise.all(prompt.filter(() => chance.happens(0.5)).map((host) => interrupt(site, host)));
}

/** Crashes a host within the next few disk operations. */
export async function interrupt(site: Site, host: Host): Promise<void> {
  const { syncMs, writeMs } = host.drive.speed;
  await site.wait(site.simulation.chance.between(0, 25 * (syncMs + writeMs)));
  crash(site, host);
}

function someHosts({ simulation: { chance }, hosts }: Site): readonly Host[] {
  return chance.shuffle(hosts).slice(0, chance.within(1, hosts.length));
}

function pickOther({ simulation, hosts }: Site, host: Host): Host {
  return simulation.chance.pick(hosts.filter((other) => other !== host));
}
