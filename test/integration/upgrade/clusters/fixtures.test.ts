/**
 * Opens the local cluster, the machine and the backups that each earlier format wrote, and compares their contents with
 * the recorded ones. The host's clock is years ahead, so every certificate in a fixture has expired.
 */
import { readFileSync } from 'node:fs';
import t, { type Test } from 'tap';
import { eventually, startMachine } from '../../../e2e/machines/machines.ts';
import type { Host } from '../../../support/hosts/host.ts';
import { hostsMissing, openHosts } from '../../../support/hosts/hosts.ts';
import { missingTools } from '../../../support/tools.ts';
import {
  type Contents,
  type Fixture,
  addFixtureHost,
  fixtureFile,
  inProject,
  localProbes,
  machineProbes,
  objectProbes,
  podProbe,
  readContents,
  repositoryFlags,
} from './fixture.ts';

const skip = hostsMissing() || missingTools('restic', 'etcdctl', 'cc');
const testedAtMs = Math.max(Date.now(), Date.parse('2030-01-01'));

/** Boots a host that has the given folders of a fixture. */
async function unpack(t: Test, format: number, folders: string): Promise<Host> {
  const host = await addFixtureHost(await openHosts(t), { movableClock: true });
  host.shiftClock(Math.round((testedAtMs - Date.now()) / 1000));
  await host.sh(`tar -xzf "$1" -C /var/lib --xattrs --xattrs-include='*' ${folders}`, fixtureFile(format, 'tar.gz'));
  return host;
}

const pick = (contents: Contents, probes: Contents): Contents =>
  Object.fromEntries(Object.entries(contents).filter(([name]) => name in probes));

for (const format of [0, 1, 2]) {
  const { commit, local, machine } = JSON.parse(readFileSync(fixtureFile(format, 'json'), 'utf8')) as Fixture;

  void t.test(`a local cluster of commit ${commit} starts with its objects, files and project`, { skip }, async (t) => {
    const host = await unpack(t, format, 'home flotilla/images');
    await host.sh(`${inProject} flotilla up --detach`);
    t.strictSame(await readContents(host, localProbes, inProject), local);
    // A restart goes through the migrated record of the replica's node.
    await host.sh(`${inProject} flotilla compose restart web`);
    const name = 'writable layer of a plain service';
    t.equal(await host.sh(`${inProject} ${localProbes[name]}`), local[name]);
  });

  void t.test(`a machine of commit ${commit} starts with its objects, files and settings`, { skip }, async (t) => {
    const host = await unpack(t, format, 'flotilla config.yaml backups');
    await host.sh('mkdir -p /etc/flotilla; cp /var/lib/config.yaml /etc/flotilla');
    await host.start(['flotilla', 'resume']).printed(/the control plane is ready/);
    t.strictSame(await readContents(host, machineProbes), machine);
  });

  void t.test(`a restic backup of commit ${commit} restores the objects, files and images`, { skip }, async (t) => {
    const host = await unpack(t, format, 'backups');
    const restore = startMachine(host, 'restore', ...repositoryFlags.split(' '), '--old-machines-are-off');
    await restore.ready();
    const probes = { ...objectProbes, ...podProbe };
    t.strictSame(await readContents(host, probes), pick(machine, probes));
  });

  void t.test(`a backup file of commit ${commit} restores the objects`, { skip }, async (t) => {
    const host = await unpack(t, format, 'backups');
    const flags = ['/var/lib/backups/cluster.age', '--passphrase-file', '/var/lib/backups/password'];
    startMachine(host, 'restore', ...flags);
    await eventually('the API responds', async () => (await host.flotilla('get', 'nodes')).code === 0);
    t.strictSame(await readContents(host, objectProbes), pick(machine, objectProbes));
  });
}
