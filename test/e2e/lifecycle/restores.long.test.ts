/** End-to-end tests of restoring a namespace, a claim under another name, and claims that no backup covers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { makeRepositoryKeyCheap } from '../../support/restic.ts';
import { missingTools } from '../../support/tools.ts';
import { claimManifest } from '../backups/backup-workloads.ts';
import { eventually, startMachine } from '../machines/machines.ts';
import { kubectlOn } from '../machines/web-workload.ts';

const idle = 'trap exit TERM; sleep 9999 & wait';
const script = `[ -e /data/log ] || echo new >/data/log; ${idle}`;

function podSpec(claimName: string, command = script) {
  const volumeMounts = [{ name: 'data', mountPath: '/data' }];
  return {
    containers: [{ name: 'main', image: busyboxImage, command: ['sh', '-c', command], volumeMounts }],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }],
  };
}

function deployment(name: string): object {
  const template = { metadata: { labels: { name } }, spec: podSpec(name) };
  const spec = { selector: { matchLabels: { name } }, template };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name }, spec };
}

const core = (kind: string, name: string, fields = {}) => ({ apiVersion: 'v1', kind, metadata: { name }, ...fields });
const manual = { storageClassName: 'manual', accessModes: ['ReadWriteOnce'] };
const size = { storage: '1Gi' };
const shop = [
  core('Namespace', 'shop'),
  core('Secret', 'password', { stringData: { text: 'a' } }),
  core('Service', 'db', {
    spec: { type: 'NodePort', selector: { name: 'db' }, ports: [{ port: 1, nodePort: 30001 }] },
  }),
  core('PersistentVolume', 'by-hand', { spec: { ...manual, capacity: size, hostPath: { path: '/var/lib/by-hand' } } }),
  core('PersistentVolumeClaim', 'by-hand', { spec: { ...manual, resources: { requests: size } } }),
  ...['db', 'cache'].map((name) => claimManifest(name)),
  ...['db', 'cache', 'by-hand'].map(deployment),
  {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'migrate' },
    spec: { template: { spec: { ...podSpec('db', 'echo ran >>/data/job'), restartPolicy: 'Never' } } },
  },
];
const composeFile = {
  name: 'blog',
  services: {
    once: { image: busyboxImage, command: ['true'] },
    web: { image: busyboxImage, command: ['sh', '-c', script], volumes: ['/data'] },
  },
};

const skip = hostsMissing() || missingTools('restic');

void t.test('a restore brings back what was deleted, and starts no pod without its data', { skip }, async (t) => {
  const hosts = await openHosts(t);
  const a = await hosts.add('a');
  await startMachine(a, 'init').ready();
  const [repository, password] = [join(hosts.directory, 'repository'), join(hosts.directory, 'password')];
  const flags = ['--repository', repository, '--password-file', password];
  writeFileSync(password, 'restores\n');
  const flotilla = (words: string, ...more: readonly string[]) => a.sh(`flotilla ${words} "$@" 2>&1`, ...more);
  await flotilla('image load', await hosts.busyboxArchive());
  await flotilla('backup schedule', ...flags);
  makeRepositoryKeyCheap(repository, 'restores');
  const [kubectl, inBlog] = [kubectlOn(a, 'shop'), kubectlOn(a, 'blog')];
  const field = (object: string, path: string) => kubectl('get', object, `--output=jsonpath={${path}}`);
  const poll = async (read: () => Promise<string>): Promise<string> => {
    let output = '';
    await eventually('a command succeeds in the pod', async () => (output = await read()) !== '');
    return output;
  };
  const inside = (name: string, command = 'cat log') =>
    poll(() => kubectl('exec', `deploy/${name}`, '--', 'sh', '-ec', `cd /data; ${command}`));
  const inWeb = (command: string) => poll(() => flotilla('compose -f /run/compose.yaml exec -T web sh -ec', command));
  const save = 'test -e /data/log; echo precious | tee /data/log';

  await kubectl.apply(...shop);
  await a.sh('printf %s "$1" >/run/compose.yaml', JSON.stringify(composeFile));
  await flotilla('compose -f /run/compose.yaml up -d');
  for (const name of ['db', 'cache', 'by-hand']) await inside(name, save);
  await inWeb(save);
  const once = '--selector=compose.flotilla.dev/service=once';
  await kubectl('wait', '--for=condition=Complete', 'job/migrate', '--timeout=5m');
  await inBlog('wait', '--for=condition=Complete', 'job', once, '--timeout=5m');
  await flotilla('backup exclude cache -n shop');
  t.match((await a.flotilla('backup', 'now')).stderr, /shop\/by-hand/);
  const first = (JSON.parse(await flotilla('backup list -o json')) as { id: string; kind: string }[]).find(
    ({ kind }) => kind === 'cluster',
  );

  await t.test('a claim is restored under another name while the original keeps running', async (t) => {
    const before = await field('pods', '..metadata.uid');
    await flotilla('volume restore db -n shop --as rehearsal');
    t.equal(await a.sh('flotilla volume export rehearsal -n shop | tar -xO ./log'), 'precious');
    t.equal(await field('pods', '..metadata.uid'), before);
    await t.rejects(flotilla('volume restore db -n shop --as cache'), /choose another name/);
  });

  await t.test('an existing object is reverted only with --overwrite', async (t) => {
    await kubectl.apply(core('Secret', 'password', { stringData: { text: 'b' } }));
    t.match(await flotilla('backup restore-namespace shop --yes'), /keep secret\/password: it differs/);
    t.equal(await field('secret/password', '.data.text'), btoa('b'));
    await flotilla('backup restore-namespace shop --yes --overwrite');
    t.equal(await field('secret/password', '.data.text'), btoa('a'));
  });

  await t.test('a deleted namespace comes back from the last backup that has it', async (t) => {
    await kubectl('delete', 'namespace', 'shop', 'blog');
    await flotilla('backup now');
    await kubectlOn(a, 'default')('create', 'service', 'nodeport', 'other', '--tcp=1', '--node-port=30001');
    const unconfirmed = await a.flotilla('backup', 'restore-namespace', 'shop');
    t.match(unconfirmed, { code: 1, stdout: /create deployment.apps\/db/, stderr: /nothing was changed/ });
    t.match(unconfirmed.stdout, /The trash has newer files of claim db, .*volume undelete \w{8}/);
    await t.rejects(kubectl('get', 'namespace/shop'), /not found/);
    const output = await flotilla('backup restore-namespace shop --yes');
    t.match(output, /service\/db gets new node ports/);
    t.same([await inside('db'), await inside('by-hand'), await inside('cache')], ['precious', 'precious', 'new']);
    t.equal(await field('secret/password', '.data.text'), btoa('a'));
    t.equal(await field('secret/password', '..manager'), 'kubectl-client-side-apply');
    t.equal(await field('replicasets', '..ownerReferences..uid'), await field('deployments', '..metadata.uid'));
    t.same([await field('job/migrate', '.status.succeeded'), await inside('db', 'cat job')], ['1', 'ran']);
  });

  await t.test(
    'a Compose project gets its anonymous volumes back, and its finished service stays finished',
    async (t) => {
      await flotilla('backup restore-namespace blog --yes');
      t.equal(await inWeb('cat /data/log'), 'precious');
      t.equal(await inBlog('get', 'pods', once, '--output=name'), '');
      t.equal(await inBlog('get', 'stackservice/once', '--output=jsonpath={.status.phase}'), 'Completed');
    },
  );

  await t.test('after the loss of the cluster, only an excluded claim starts empty by itself', async (t) => {
    await a.powerOff();
    await a.replaceDisk();
    await a.powerOn();
    const restored = startMachine(a, 'restore', ...flags, `--backup=${first?.id}`, '--old-machines-are-off');
    await restored.ready();
    t.match(restored.daemon.output(), /claim shop\/by-hand has no backup, so its pods wait/);
    t.same([await inside('db'), await inside('cache')], ['precious', 'new']);
    t.match((await a.flotilla('status')).stdout, /claim shop\/by-hand has not got its data back/);
    await t.rejects(a.sh('test -e /var/lib/by-hand'), /exited with 1/);
    await flotilla('volume reset by-hand -n shop');
    t.equal(await inside('by-hand'), 'new');
  });
});
