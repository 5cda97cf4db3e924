/**
 * Runs several CSI volumes through their life cycle on one node, and records the calls that the drivers receive in each
 * step. `kubelet-calls.json` is a recording of the real kubelet's calls. `NodeGetCapabilities` and `NodeGetVolumeStats`
 * are not recorded, because they change nothing and a kubelet may call them at any time.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { csiNodes, nodes, persistentVolumeClaims, persistentVolumes, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import {
  type Call,
  type CsiNode,
  type Workload,
  attach,
  readAttachments,
  readDriverCalls,
  createClaim,
  createDriverPod,
  createNamespace,
  createWorkload,
  merge,
  podReaches,
  repository,
  touchPod,
} from './storage.ts';

/**
 * The driver calls of each step, keyed by the step's title. Values that differ between nodes and runs are replaced with
 * placeholders.
 */
export type Transcript = Readonly<Record<string, readonly Call[]>>;

export const transcriptFile = join(repository, 'test/integration/csi/kubelet-calls.json');
export const recordedTranscript = (): Transcript => JSON.parse(readFileSync(transcriptFile, 'utf8')) as Transcript;

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');

/**
 * A sort key that puts registration calls before volume calls. It is needed because the real kubelet may use a driver
 * before it has confirmed the registration.
 */
const rankOf = ({ method }: Call): number => Number(method.endsWith('Volume'));

/**
 * Runs the scenario on a node, and returns the recorded calls. Afterwards the drivers are still running, and no volume
 * is mounted.
 */
export async function runScenario(t: Test, node: CsiNode): Promise<Transcript> {
  const { api, name: namespace } = node;
  const handle = `${namespace}-handle`;
  const placeholders = new Map([
    [sha256(handle), 'SHA256(HANDLE)'],
    [node.kubeletDirectory, 'KUBELET'],
    [namespace, 'NODE'],
  ]);
  const transcript: Record<string, readonly Call[]> = {};
  const calls = (): readonly Call[] => readDriverCalls(node).filter(({ method }) => !/Capabilities|Stats/.test(method));
  let seen = 0;
  /**
   * Runs one step of the scenario, and records the driver calls that it causes.
   * @param awaited the methods that must have been called before the step is complete
   */
  const step = async (title: string, awaited: readonly string[], run: () => Promise<unknown>): Promise<void> => {
    await run();
    const count = (methods: readonly string[], method: string): number =>
      methods.filter((one) => one === method).length;
    await until(`${title}, on ${namespace}`, () => {
      const methods = calls()
        .slice(seen)
        .map(({ method }) => method);
      return awaited.every((method) => count(methods, method) >= count(awaited, method));
    });
    // Sort by driver, because the order of calls to different drivers is not defined.
    const own = calls()
      .slice(seen)
      .sort((a, b) => a.driver.localeCompare(b.driver) || rankOf(a) - rankOf(b));
    for (const { request } of own.filter(({ method }) => method === 'NodeUnpublishVolume')) {
      await until(
        'the kubelet has the answer',
        () => !existsSync(node.path(dirname(String(request?.['target_path'])))),
      );
    }
    transcript[title] = own;
    seen += own.length;
  };
  const start = async (name: string, workload: Workload): Promise<void> => {
    const { uid = '' } = (await createWorkload(node, name, workload)).metadata;
    placeholders.set(sha256(`${uid}data`), 'SHA256(UID+data)').set(uid, `UID(${name})`);
  };
  const registrations = ['NotifyRegistrationStatus', 'NotifyRegistrationStatus'];
  const file = node.path(join(node.driverDirectory, 'volumes', handle, 'file'));
  const secret = (name: string) => ({ namespace, name });
  const inUse = async () => (await api.resource(nodes).get({ name: namespace })).status?.volumesInUse ?? [];

  await createNamespace(node);
  await step('the drivers register', registrations, () => createDriverPod(node));
  await checkRegistration(t, node);

  await step('the first pod starts', ['NodePublishVolume'], async () => {
    const refs = {
      nodeStageSecretRef: secret('stage'),
      nodePublishSecretRef: secret('publish'),
      nodeExpandSecretRef: secret('expand'),
    };
    const csi = {
      driver: 'disk.test',
      volumeHandle: handle,
      fsType: 'ext4',
      volumeAttributes: { tier: 'fast' },
      ...refs,
    };
    await createClaim(node, 'disk', { accessModes: ['ReadWriteOnce'], mountOptions: ['noatime'], csi });
    await start('first', {
      source: { persistentVolumeClaim: { claimName: 'disk' } },
      script: 'echo hello >file; exec sleep 3600',
    });
    await until('the volume is in use', async () => (await inUse()).includes(`kubernetes.io/csi/disk.test^${handle}`));
    t.equal(calls().length, seen, 'nothing is staged before it is attached');
    await attach(node);
  });
  await podReaches(node, 'first', 'Running');
  await until('the pod has written to the volume', () => existsSync(file));
  t.match(statSync(file), { uid: 1000, gid: 2000 }, 'the volume belongs to the fsGroup');

  await step('the volume grows', ['NodeExpandVolume'], () => grow(t, node));

  await step('a second pod reads it, and ends', ['NodeUnpublishVolume'], async () => {
    const source = { persistentVolumeClaim: { claimName: 'disk', readOnly: true } };
    await start('second', { source, script: 'test "$(cat file)" = hello; if touch file; then exit 1; fi' });
    await podReaches(node, 'second', 'Succeeded');
  });

  await step('the kubelet restarts', [...registrations, 'NodePublishVolume'], () =>
    node.restartKubelet(() => Promise.resolve()),
  );

  await step('the first pod is deleted while no kubelet runs', [...registrations, 'NodeUnstageVolume'], () =>
    node.restartKubelet(() => api.resource(pods).delete({ namespace, name: 'first' }, { gracePeriodSeconds: 0 })),
  );
  await until('the volume is detached', async () => (await readAttachments(node)).length, { equals: 0 });
  t.same(await inUse(), []);
  t.equal(readFileSync(file, 'utf8'), 'hello\n', 'the data outlives the pods');

  await step('a pod has an inline volume', ['NodeUnpublishVolume'], async () => {
    const csi = {
      driver: 'scratch.test',
      volumeAttributes: { size: '1Mi' },
      nodePublishSecretRef: { name: 'publish' },
    };
    await start('inline', { source: { csi }, script: 'test "$(stat -c %g .)" = 0' });
    await podReaches(node, 'inline', 'Succeeded');
  });

  await step('a volume needs no attachment and no staging', ['NodeUnpublishVolume'], async () => {
    await createClaim(node, 'shared', {
      accessModes: ['ReadOnlyMany'],
      csi: { driver: 'scratch.test', volumeHandle: handle, readOnly: true },
    });
    await start('reader', { source: { persistentVolumeClaim: { claimName: 'shared' } }, script: 'cat file' });
    await podReaches(node, 'reader', 'Succeeded');
  });

  let text = JSON.stringify(transcript, (key, value: unknown) =>
    key.endsWith('.tokens') ? shapeOfTokens(String(value)) : value,
  );
  for (const [value, placeholder] of placeholders) text = text.replaceAll(value, placeholder);
  return JSON.parse(text) as Transcript;
}

function shapeOfTokens(json: string): unknown {
  return JSON.parse(json.replace(/[\w-]+\.[\w-]+\.[\w-]+/, 'JWT').replace(/\d{4}-[\dT:-]+Z/, 'TIME'));
}

async function checkRegistration(t: Test, { api, name }: CsiNode): Promise<void> {
  const names = ['disk.test', 'scratch.test'];
  const { spec } = await api.resource(csiNodes).get({ name });
  t.same(
    spec.drivers.toSorted((a, b) => a.name.localeCompare(b.name)),
    names.map((one) => ({
      name: one,
      nodeID: `id-of-${one}`,
      topologyKeys: [`${one}/zone`],
      allocatable: { count: 7 },
    })),
  );
  const { labels, annotations } = (await api.resource(nodes).get({ name })).metadata;
  t.equal(labels?.['disk.test/zone'], 'north');
  t.same(
    JSON.parse(annotations?.['csi.volume.kubernetes.io/nodeid'] ?? ''),
    Object.fromEntries(names.map((one) => [one, `id-of-${one}`])),
  );
}

/**
 * Expands the claim's volume, making the API changes that the driver's external resizer would make, and waits for the
 * kubelet to finish the expansion.
 */
async function grow(t: Test, node: CsiNode): Promise<void> {
  const { api, name: namespace } = node;
  const [claims, claim, size] = [api.resource(persistentVolumeClaims), { namespace, name: 'disk' }, { storage: '2Gi' }];
  await claims.patch(claim, merge({ spec: { resources: { requests: size } } }));
  const conditions = [{ type: 'FileSystemResizePending', status: 'True' }];
  const pending = { allocatedResources: size, allocatedResourceStatuses: { storage: 'NodeResizePending' }, conditions };
  await claims.patch(claim, merge({ status: pending }), { subresource: 'status' });
  await api.resource(persistentVolumes).patch({ name: `${namespace}-disk` }, merge({ spec: { capacity: size } }));
  await touchPod(node, 'first');
  await until('the claim has grown', async () => (await claims.get(claim)).status?.capacity?.['storage'], {
    equals: '2Gi',
  });
  const { status } = await claims.get(claim);
  t.same([status?.conditions ?? [], status?.allocatedResourceStatuses ?? {}], [[], {}]);
}

export async function removeDrivers({ api, name }: CsiNode): Promise<void> {
  await api.resource(pods).delete({ namespace: name, name: 'driver' });
  await until('the CSINode lists no driver', async () => {
    const csiNode = await unlessNotFound(api.resource(csiNodes).get({ name }));
    return (csiNode?.spec.drivers ?? []).length === 0;
  });
}
