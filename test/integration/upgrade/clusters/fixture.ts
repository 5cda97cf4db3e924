/**
 * Describes the fixtures of clusters. `format-N.tar.gz` was written by the commit that `format-N.json` names, on a test
 * host called `fixture`, and is never regenerated. It unpacks in `/var/lib`:
 *
 *     home/          a user's home, with a project and its stopped local cluster
 *     flotilla/      a stopped machine, and root's images
 *     config.yaml    that machine's /etc/flotilla/config.yaml
 *     backups/       that machine's restic repository and backup file, and their password
 *
 * To keep a fixture small, its image has no program. Pods mount the host's busybox instead.
 */
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import type { Commands } from '../../../support/hosts/commands.ts';
import type { Host, HostOptions } from '../../../support/hosts/host.ts';
import type { Hosts } from '../../../support/hosts/hosts.ts';

/** A cluster's contents: the output of each of `localProbes` or `machineProbes`. */
export type Contents = Readonly<Record<string, string>>;

export interface Fixture {
  readonly commit: string;
  readonly local: Contents;
  readonly machine: Contents;
}

export const fixtureFile = (format: number, extension: 'json' | 'tar.gz'): string =>
  fileURLToPath(
    new URL(`../../../../test/integration/upgrade/clusters/format-${format}.${extension}`, import.meta.url),
  );

export const inProject = 'export HOME=/var/lib/home; cd /var/lib/home/shop;';
export const repositoryFlags = '--repository /var/lib/backups/restic --password-file /var/lib/backups/password';

/** Prints one field of an object. */
const field = (object: string, path: string): string =>
  `flotilla get ${object} -o json | node -p 'JSON.stringify(JSON.parse(fs.readFileSync(0)).${path})'`;

export const objectProbes = {
  secret: field('secret kept', 'data'),
  deployment: field('deployment notes', 'metadata.uid'),
  claim: field('pvc notes', 'spec.volumeName'),
};

/** The pod prints the file in its claim and the file in its image when it starts. */
export const podProbe = {
  pod: `pod=$(flotilla get pods -l app=notes | awk '$3 == "Running" { print $1; exit }'); flotilla logs "$pod"`,
};

export const localProbes = {
  ...objectProbes,
  ...podProbe,
  image: 'flotilla image ls | grep -o notes:1',
  'named volume': 'flotilla compose exec -T db /tools/busybox cat /named/id',
  'anonymous volume': 'flotilla compose exec -T db /tools/busybox cat /anonymous/id',
  'writable layer': 'flotilla compose exec -T db /tools/busybox cat /id',
  'writable layer of a plain service': 'flotilla compose exec -T web /tools/busybox cat /id',
  'user of a service': 'flotilla compose exec -T limited /tools/busybox id -u',
  'restart limit': field('stackservice limited -n shop', 'spec.task.restart').replace(/'$/, `.match(/\\d+/)[0]'`),
  'runs of a finished service': 'flotilla compose exec -T db /tools/busybox cat /named/runs',
};

export const machineProbes = {
  ...objectProbes,
  ...podProbe,
  'member id': `. /var/lib/flotilla/etcdctl.env; etcdctl --insecure-skip-tls-verify member list | cut -d, -f1`,
  'election timeout': `grep -o 'electionTimeoutMs[^,}]*' /var/lib/flotilla/accepted-config/config.json`,
  'backup settings': `flotilla backup schedule | grep -oE '/var/lib/backups/restic|\\b(8760h|9)\\b' | sort -u`,
};

/** Runs each probe until it succeeds and prints something, because the cluster's pods may still be starting. */
export async function readContents(host: Commands, probes: Contents, prefix = ''): Promise<Contents> {
  const contents: Record<string, string> = {};
  for (const [name, script] of Object.entries(probes)) {
    const read = async () => (contents[name] = await host.sh(`${prefix} ${script}`));
    await until(`the ${name} can be read`, read, { pauseMs: 1_000, retryOn: () => true });
  }
  return contents;
}

/** Boots a host like the one that wrote the fixtures. It must be the first of `hosts`, so that it has the same address. */
export async function addFixtureHost(hosts: Hosts, options?: HostOptions): Promise<Host> {
  const host = await hosts.add('fixture', options);
  await host.sh('mkdir /var/lib/tools; cp "$(command -v busybox)" /var/lib/tools/busybox');
  return host;
}
