/**
 * Writes the cluster fixture of a new format. Run it as root, on a build of the commit that introduces the format:
 *
 *     node dist-test/integration/upgrade/clusters/make-fixture.js FORMAT COMMIT CHECKOUT
 */
import { existsSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { eventually, startMachine } from '../../../e2e/machines/machines.ts';
import type { Host } from '../../../support/hosts/host.ts';
import { openHosts } from '../../../support/hosts/hosts.ts';
import { makeRepositoryKeyCheap } from '../../../support/restic.ts';
import {
  type Contents,
  addFixtureHost,
  fixtureFile,
  inProject,
  localProbes,
  machineProbes,
  readContents,
  repositoryFlags,
} from './fixture.ts';

/** A container's command that writes a random ID into each file, unless the file exists, and then idles. */
function keepIds(...files: readonly string[]): readonly string[] {
  const writes = files.map((file) => `[ -e ${file} ] || cat /proc/sys/kernel/random/uuid >${file}; cat ${file}`);
  return ['/tools/busybox', 'sh', '-c', `${writes.join('; ')}; cat /motto; trap exit TERM; sleep 999999 & wait`];
}

const manifests = [
  { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'kept' }, stringData: { answer: '42' } },
  {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'notes' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
  },
  {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'notes' },
    spec: {
      selector: { matchLabels: { app: 'notes' } },
      template: {
        metadata: { labels: { app: 'notes' } },
        spec: {
          containers: [
            {
              name: 'notes',
              image: 'notes:1',
              command: keepIds('/data/id'),
              volumeMounts: ['data', 'tools'].map((name) => ({ name, mountPath: `/${name}` })),
            },
          ],
          volumes: [
            { name: 'data', persistentVolumeClaim: { claimName: 'notes' } },
            { name: 'tools', hostPath: { path: '/var/lib/tools' } },
          ],
        },
      },
    },
  },
];

const service = (command: readonly string[], more: object, ...volumes: readonly string[]): object => ({
  image: 'notes:1',
  command,
  volumes: ['/var/lib/tools:/tools:ro', ...volumes],
  ...more,
});

const composeFile = {
  services: {
    db: service(keepIds('/named/id', '/anonymous/id', '/id'), { restart: 'always' }, 'named:/named', '/anonymous'),
    web: service(keepIds('/id'), { restart: 'always' }),
    limited: service(keepIds('/motto'), { user: 'clerk', deploy: { restart_policy: { max_attempts: 5 } } }),
    once: service(['/tools/busybox', 'sh', '-c', 'echo run >>/named/runs'], {}, 'named:/named'),
  },
  volumes: { named: {} },
};

const deploy = `flotilla image build -t notes:1 /var/lib/home/shop; flotilla apply -f /var/lib/home/shop/objects.yaml`;

async function writeLocalCluster(host: Host): Promise<Contents> {
  const files = {
    Dockerfile: 'FROM scratch\nCOPY motto /\nCOPY passwd /etc/\n',
    motto: 'built before the upgrade\n',
    passwd: 'root:x:0:0::/:\nclerk:x:1234:1234::/:\n',
    'objects.yaml': manifests.map((one) => JSON.stringify(one)).join('\n---\n'),
    'compose.yaml': JSON.stringify(composeFile),
  };
  await host.sh('mkdir -p /var/lib/home/shop');
  for (const [name, text] of Object.entries(files)) writeFileSync(host.path(`/var/lib/home/shop/${name}`), text);
  // The restart gives a service the record of its node.
  await host.sh(`${inProject} flotilla up --detach; ${deploy}; flotilla compose up -d; flotilla compose restart web`);
  const contents = await readContents(host, localProbes, inProject);
  await host.sh(`${inProject} flotilla down`);
  return contents;
}

async function writeMachine(host: Host, storeKey: string): Promise<Contents> {
  await host.sh(`mkdir -p /etc/flotilla; echo '${storeKey}: {electionTimeoutMs: 1500}' >/etc/flotilla/config.yaml`);
  const machine = startMachine(host, 'init');
  await machine.ready();
  await host.sh(`${deploy}; mkdir /var/lib/backups; echo fixture >/var/lib/backups/password
    flotilla backup schedule ${repositoryFlags} --interval 8760h --keep 9`);
  makeRepositoryKeyCheap(host.path('/var/lib/backups/restic'), 'fixture');
  const contents = await readContents(host, machineProbes);
  await eventually('a backup is taken', async () => (await host.flotilla('backup', 'now')).code === 0);
  await host.sh('flotilla backup file /var/lib/backups/cluster.age </var/lib/backups/password; flotilla stop-pods');
  await machine.daemon.stop();
  return contents;
}

const [format, commit, checkout] = [Number(process.argv[2]), process.argv[3], resolve(process.argv[4] ?? '.')];
if (existsSync(fixtureFile(format, 'json'))) throw new Error('a fixture is never regenerated');
const teardowns: (() => unknown)[] = [];
try {
  const host = await addFixtureHost(await openHosts({ teardown: (end) => void teardowns.unshift(end) }));
  // Bind the build to a neutral path, so that the fixture has no path of this machine.
  const install = `mkdir /var/lib/build; mount --bind "$1" /var/lib/build; echo 'nameserver 192.0.2.53' >/etc/resolv.conf.new
    mv /etc/resolv.conf.new /etc/resolv.conf; ln -sfn /var/lib/build/packages/cli/bin/flotilla.js "$(command -v flotilla)"`;
  await host.sh(install, checkout);
  const local = await writeLocalCluster(host);
  const machine = await writeMachine(host, format === 0 ? 'brain' : 'store');
  // Without `origin`, the unpacked state does not count as a copy.
  const pack = `cd /var/lib; find home flotilla -name origin -delete -o -path '*/logs/*.log' -delete
    cp /etc/flotilla/config.yaml .
    tar -czSf "$1" --xattrs --xattrs-include='*' --exclude=.cache --exclude=cleanup-reserve home flotilla config.yaml backups`;
  await host.sh(pack, fixtureFile(format, 'tar.gz'));
  const fixture = { commit, local, machine };
  writeFileSync(fixtureFile(format, 'json'), `${JSON.stringify(fixture, undefined, 2)}\n`);
} finally {
  for (const end of teardowns) await end();
}
