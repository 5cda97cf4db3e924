/**
 * End-to-end tests of two guarantees. A machine that shuts down or leaves the cluster gives its pods their termination
 * grace period, and image garbage collection on a full disk keeps the images that the user loaded.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import t, { type Test } from 'tap';
import { type Pod, configMaps, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { sharedImageKey, sharedImagesMap } from '@flotilla/oci';
import { busyboxEntries, packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import { sourceFile } from '../../support/hosts/commands.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import type { Host } from '../../support/hosts/host.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';
import { adminClient, eventually, isReady, startMachine } from './machines.ts';

const graceful = ['start', 'preStop', 'term', 'clean exit'];
const tolerations = [{ operator: 'Exists' }];

/**
 * Starts a pod that takes 2 s to exit after SIGTERM, and that logs its start, its preStop hook, the signal and its exit
 * to a file.
 */
async function startSlowPod(api: ApiClient, host: Host) {
  const onTerm = 'echo term >>/marks/log; sleep 2; echo clean exit >>/marks/log; exit';
  const container = {
    name: 'main',
    image: busyboxImage,
    command: ['sh', '-c', `trap '${onTerm}' TERM; echo start >>/marks/log; sleep 9999 & wait`],
    lifecycle: { preStop: { exec: { command: ['sh', '-c', 'echo preStop >>/marks/log'] } } },
    volumeMounts: [{ name: 'marks', mountPath: '/marks' }],
  };
  const volumes = [{ name: 'marks', hostPath: { path: '/var/lib/marks', type: 'DirectoryOrCreate' } }];
  const spec = {
    nodeName: host.name,
    terminationGracePeriodSeconds: 600,
    containers: [container],
    volumes,
    tolerations,
  };
  const metadata = { namespace: 'default', name: 'slow' };
  await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec } as Pod);
  const log = host.path('/var/lib/marks/log');
  const marks = (): string[] => (existsSync(log) ? readFileSync(log, 'utf8').trim().split('\n') : []);
  const untilStarted = () => eventually('the pod has started', () => Promise.resolve(marks().includes('start')));
  await untilStarted();
  return {
    marks,
    async restart(startFlotilla: () => unknown): Promise<void> {
      rmSync(log);
      await startFlotilla();
      await untilStarted();
    },
  };
}

/**
 * Checks which images survive disk pressure. It shares two images with the whole cluster, runs both on the node, stops
 * sharing one of them, and fills the disk. Only the image that is no longer shared may be garbage-collected.
 * @param listImages returns the names of the images in the node's runtime
 */
async function testDiskPressure(t: Test, api: ApiClient, host: Host, listImages: () => Promise<string>): Promise<void> {
  const [listed, unlisted] = ['localhost/listed:1', 'localhost/unlisted:1'];
  const base = await packTar(busyboxEntries());
  const images = [listed, unlisted].map((name) => ({ name, layers: [base], config: { Env: [`NAME=${name}`] } }));
  await writeImageArchive(host.path('/var/lib/images.tar'), images);
  await host.sh('flotilla image load /var/lib/images.tar');
  const containers = images.map(({ name }, i) => ({ name: `c${i}`, image: name, command: ['/bin/sh', '-c', ':'] }));
  const metadata = { namespace: 'default', name: 'fetch' };
  const spec = { nodeName: host.name, restartPolicy: 'Never', containers };
  await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec } as Pod);
  const phase = async () => (await api.resource(pods).get(metadata)).status?.phase;
  await eventually('both images have run', async () => (await phase()) === 'Succeeded');
  await api.resource(pods).delete(metadata);
  const body = { data: { [sharedImageKey(unlisted)]: null } };
  await api.resource(configMaps).patch(sharedImagesMap, { type: 'application/merge-patch+json', body });

  await host.sh('fallocate --length "$(($(df --output=avail -k /var/lib | tail -1) - 90000))KiB" /var/lib/ballast');
  await eventually(
    'the image that is no longer shared is collected',
    async () => !(await listImages()).includes(unlisted),
  );
  await host.sh('rm /var/lib/ballast');
  const left = await listImages();
  t.match(left, listed, 'a shared image stays');
  t.match(left, 'localhost/own:1', 'an image that was loaded on this machine stays');
}

async function writeOwnImage(host: Host): Promise<string> {
  const layers = [await packTar([{ name: 'own', text: 'own' }])];
  await writeImageArchive(host.path('/var/lib/own.tar'), [{ name: 'localhost/own:1', layers }]);
  return '/var/lib/own.tar';
}

void t.test(
  'under systemd, a machine stops its pods gracefully when it shuts down or leaves the cluster',
  { skip: hostsMissing() || missingTools('systemd-analyze') },
  async (t) => {
    const hosts = await openHosts(t);
    const host = await hosts.add('a');
    const [, pid = ''] = await host.start(['sh', sourceFile('systemd.sh')]).printed(/^systemd is process (\d+)$/m);
    const sh = (script: string): Promise<string> => host.sh('nsenter --target "$1" --all sh -ec "$2"', pid, script);
    const inSystemd: Host = { ...host, sh };
    const unitFile = '/etc/systemd/system/flotilla-shutdown.service';
    await sh(`flotilla init; flotilla image load ${await hosts.busyboxArchive()}`);
    const api = await adminClient(hosts, { host });
    const slow = await startSlowPod(api, host);

    await t.test('restarting Flotilla reinstalls a missing flotilla-shutdown unit, and stops no pod', async (t) => {
      await sh(`rm ${unitFile}; systemctl daemon-reload; systemctl stop flotilla-shutdown; systemctl restart flotilla`);
      await eventually('it serves again', async () => (await sh('flotilla logs slow')) === '');
      t.equal(await sh(`systemd-analyze verify ${unitFile} 2>&1; systemctl is-active flotilla-shutdown`), 'active');
      await t.rejects(sh('systemctl restart flotilla-shutdown'), /Operation refused/);
      t.same(slow.marks(), ['start']);
    });

    await t.test(
      "cleaning up a removed pod's directory does not delete files through a bind mount inside it",
      async (t) => {
        const podDirectory = '/var/lib/flotilla/nodes/a/pods/gone';
        await sh(`cd /var/lib; mkdir -p precious draft/volumes/cache; echo kept >precious/file
      mount --bind precious draft/volumes/cache; mv draft ${podDirectory}`);
        await eventually('the directory is removed', () => Promise.resolve(!existsSync(host.path(podDirectory))));
        t.equal(await sh('cat /var/lib/precious/file'), 'kept');
      },
    );

    // Simulates a shutdown. Every reboot and power-off starts `shutdown.target`, which conflicts with all ordinary units
    // and therefore stops them.
    const shutDown = async (): Promise<void> => {
      await sh('systemctl start shutdown.target');
      await eventually('all units have stopped', async () => (await sh('systemctl list-jobs --no-legend')) === '');
    };

    await t.test(
      "a system shutdown runs a pod's preStop hook and waits for the pod to exit, and the pod runs again when Flotilla next starts",
      async (t) => {
        await shutDown();
        t.same(slow.marks(), graceful);
        await slow.restart(() => sh('systemctl start flotilla'));
      },
    );

    await t.test(
      'a system shutdown stops a pod gracefully even if the flotilla unit was stopped earlier',
      fullSizeOnly,
      async (t) => {
        await sh('systemctl stop flotilla');
        t.same(slow.marks(), ['start']);
        await shutDown();
        t.same(slow.marks(), graceful);
        await slow.restart(() => sh('systemctl start flotilla'));
      },
    );

    await sh(`flotilla image load ${await writeOwnImage(host)} --image-dir /var/lib/flotilla/images`);
    await t.test(
      'image garbage collection under disk pressure keeps shared and locally loaded images',
      fullSizeOnly,
      async (t) => {
        // Delete the pod first, because disk pressure would evict it.
        await api.resource(pods).delete({ namespace: 'default', name: 'slow' });
        await testDiskPressure(t, api, inSystemd, () => sh('flotilla image ls --image-dir /var/lib/flotilla/images'));
        await eventually(
          'the pressure is over',
          async () => (await api.resource(nodes).get({ name: 'a' })).spec.taints?.length === undefined,
        );
        await slow.restart(() => startSlowPod(api, host));
      },
    );

    await t.test(
      'flotilla leave waits for a pod to exit gracefully, removes both systemd units, and keeps the loaded image',
      async (t) => {
        await sh('flotilla leave --force --yes');
        t.same(slow.marks(), graceful);
        t.equal(await sh('(ls -R /etc/systemd/system; systemctl list-units --all) | grep flotilla || true'), '');
        t.match(await sh('flotilla image ls'), /^localhost\/own:1 /m);
      },
    );
  },
);

const skipContainerd = fullSizeOnly.skip || hostsMissing() || missingTools('containerd');

void t.test(
  "with containerd and without systemd, a machine stops its pods gracefully and keeps the user's images",
  { skip: skipContainerd },
  async (t) => {
    const hosts = await openHosts(t);
    const host = await hosts.add('a');
    await hosts.startContainerd(host);
    const machine = startMachine(host, 'init', '--runtime=containerd');
    await machine.ready();
    const api = await adminClient(hosts, machine);
    const slow = await startSlowPod(api, host);

    await t.test(
      '`flotilla stop-pods` runs preStop and waits for the pod to exit, and the node becomes NotReady',
      async (t) => {
        t.match(await host.sh('flotilla stop-pods'), /waiting for 1 pod to exit: default\/slow \(up to 600 s\)/);
        t.same(slow.marks(), graceful);
        t.notOk(isReady(await api.resource(nodes).get({ name: 'a' })));
        await machine.daemon.stop();
        await slow.restart(machine.start);
        await machine.ready();
      },
    );

    await t.test(
      '`flotilla stop-pods` stops a pod gracefully after Ctrl-C has ended Flotilla and left the pod running',
      async (t) => {
        await machine.daemon.stop('SIGINT');
        t.same(slow.marks(), ['start']);
        await host.sh('flotilla stop-pods');
        t.same(slow.marks(), graceful);
        await slow.restart(machine.start);
        await machine.ready();
      },
    );

    await t.test(
      'with containerd, image garbage collection under disk pressure keeps imported and shared images',
      async (t) => {
        await host.sh('ctr --namespace k8s.io images import "$1"', await writeOwnImage(host));
        await testDiskPressure(t, api, host, () => host.sh('ctr --namespace k8s.io images list --quiet'));
      },
    );
  },
);
