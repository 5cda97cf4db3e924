/**
 * A fake cluster for volume tests: an in-memory API server with the nodes `a` and `b`. Their fake kubelets store each
 * volume directory as the bytes of its archive.
 */
import { createHash } from 'node:crypto';
import {
  type PersistentVolume,
  type Pod,
  everyNode,
  localProvisioner,
  persistentVolumeClaims,
  persistentVolumes,
  placeOnNode,
  pods,
} from '@flotilla/api';
import { type ApiClient, type VolumeFrame, createMemoryServer, encodeVolumeFrame } from '@flotilla/api-client';
import {
  createPod,
  createReadyNode,
  mergePatch,
  ownedBy,
  patchStatus,
} from '@flotilla/api-client/test/support/objects';
import { errorMessageOf } from '@flotilla/base';
import { createHurriedClock } from '@flotilla/base/test/support/clocks';
import type { VolumeContext } from '../../dist/context.js';

export const data = { namespace: 'default', name: 'data' };
export const keeper = { annotations: { 'flotilla.dev/removed-volumes': '' } };
const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
const frame = (type: VolumeFrame['type'], text: string): Buffer =>
  encodeVolumeFrame({ type, content: Buffer.from(text) });
const hasFiles = (content: string): boolean => /[^\0]/.test(content);

type Place = 'shared' | 'each' | 'a' | 'b' | 'c';

function volumeObject(name: string, place: Place, uid: string, recorded: readonly string[]): PersistentVolume {
  const directory = `pv-${name}_1`;
  const source = { path: `/volumes/${directory}` };
  const { labels, nodeAffinity } = placeOnNode(place === 'each' ? everyNode : place);
  const annotations = {
    'pv.kubernetes.io/provisioned-by': localProvisioner,
    'flotilla.dev/volume-directories': JSON.stringify(Object.fromEntries(recorded.map((node) => [node, directory]))),
  };
  const spec = {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    claimRef: { namespace: 'default', name, uid },
  };
  const metadata = {
    name: `pv-${name}`,
    annotations: place === 'shared' ? { 'pv.kubernetes.io/provisioned-by': localProvisioner } : annotations,
    ...(place !== 'shared' && { labels }),
  };
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata,
    spec: { ...spec, ...(place === 'shared' ? { hostPath: source } : { local: source, nodeAffinity }) },
  } as PersistentVolume;
}

function createKubelets(users: (node: string, query: URLSearchParams) => Promise<readonly string[]>) {
  const drafts = new Map<string, string>();
  const kubelets = {
    /** The content of each volume directory, keyed by `NODE/DIRECTORY`. */
    disk: new Map<string, string>(),
    /** The directories in the trash, keyed like `disk`. */
    trash: new Map<string, { readonly content: string; readonly record: unknown }>(),
    /** A log of all kubelet calls, each as `OPERATION on NODE`. */
    calls: [] as string[],
    /**
     * Hooks that run before an operation, keyed by operation name. A hook may throw, or return fields that override
     * those of the response.
     */
    before: {} as Record<string, (node: string, signal: AbortSignal | undefined) => unknown>,
    async *post(path: string, body: Uint8Array, { signal }: { readonly signal?: AbortSignal | undefined }) {
      const { pathname, searchParams: query } = new URL(path, 'http://api');
      const [, node = '', operation = ''] = /^\/api\/v1\/nodes\/(.+)\/proxy\/volumes\/(\w+)$/.exec(pathname) ?? [];
      kubelets.calls.push(`${operation} on ${node}`);
      const replaced = (await kubelets.before[operation]?.(node, signal)) as object | undefined;
      const key = [node, query.get('directory'), query.get('subdirectory') ?? []].flat().join('/');
      try {
        if (operation === 'read') yield frame('data', read(key));
        const answer =
          operation === 'users' ? { podUids: await users(node, query) } : perform(operation, key, query, body);
        yield frame('result', JSON.stringify({ ...answer, ...replaced }));
      } catch (error) {
        yield frame('error', errorMessageOf(error));
      }
    },
  };
  const { disk, trash } = kubelets;
  function read(key: string): string {
    const content = disk.get(key) ?? trash.get(key)?.content;
    if (content === undefined) throw new Error(`no directory ${key}`);
    return content;
  }
  function perform(operation: string, key: string, query: URLSearchParams, body: Uint8Array): object {
    const draft = drafts.get(key) ?? '';
    const [node, directory] = key.split('/');
    const onNode = <T>(all: ReadonlyMap<string, T>) =>
      [...all].flatMap(([one, value]) =>
        one.startsWith(`${node}/`) ? [[one.split('/')[1] ?? '', value] as const] : [],
      );
    if (operation === 'list') return { path: '/disk', directories: onNode(disk).map(([name]) => name) };
    if (operation === 'usage') return { bytes: {}, suspended: [] };
    if (operation === 'trash')
      return { entries: onNode(trash).map(([name, { record }]) => ({ directory: name, trashedAtMs: 1000, record })) };
    if (operation === 'discard') {
      if (!disk.has(key)) return {};
      trash.set(`${node}/.trash_${directory}`, {
        content: read(key),
        record: JSON.parse(Buffer.from(body).toString()),
      });
      return { isRemoved: disk.delete(key) };
    }
    if (operation === 'recover') {
      const source = `${node}/${query.get('source')}`;
      disk.set(key, read(source));
      return perform('remove', source, query, body);
    }
    if (operation === 'measure') return { bytes: read(key).length, hasFiles: hasFiles(read(key)) };
    if (operation === 'read' || operation === 'checksum') return { sha256: sha256(read(key)), changes: '' };
    if (operation === 'remove') return { isRemoved: disk.delete(key) || trash.delete(key) };
    if (operation === 'write' && query.get('offset') === String(draft.length))
      return drafts.set(key, draft + Buffer.from(body).toString());
    if (operation !== 'finish' || query.get('sha256') !== sha256(draft)) throw new Error('bad request');
    if ((query.get('verify') ?? sha256(draft)) !== sha256(draft)) throw new Error('the copy differs');
    disk.set(key, draft);
    return { hasFiles: hasFiles(draft), lostAttributes: '' };
  }
  return kubelets;
}

/**
 * Creates the fake cluster.
 * @param place where the data of the claim `data` is stored. Its directories initially contain `old`. If omitted, the
 *   claim is not created.
 */
export async function createVolumeCluster(place?: Place) {
  const [server, clock, interrupt] = [createMemoryServer(), createHurriedClock(), new AbortController()];
  const client = server.client();
  const kubelets = createKubelets(async (node, query) => {
    const { items } = await client.resource(pods).list({ namespace: query.get('namespace') ?? 'none' });
    const uses = ({ metadata, spec }: Pod) =>
      spec.nodeName === node &&
      !metadata.deletionTimestamp &&
      JSON.stringify(spec.volumes).includes(`"${query.get('claim')}"`);
    return items.filter(uses).map(({ metadata }) => metadata.uid ?? '');
  });
  const context = (api: ApiClient): VolumeContext => ({
    api,
    clock,
    signal: interrupt.signal,
    report: (text) => void reports.push(text),
  });
  const api: ApiClient = { ...client, transport: { ...client.transport, post: kubelets.post } };
  const reports: string[] = [];
  const [volumes, claims] = [client.resource(persistentVolumes), client.resource(persistentVolumeClaims)];
  const addClaim = (name: string, spec: object = {}) =>
    claims.create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { ...data, name },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, ...spec },
    });
  async function bind(
    name: string,
    at: Place,
    created: readonly string[] = at === 'shared' || at === 'each' ? ['a', 'b'] : [at],
  ) {
    const { metadata } = await claims.patch({ ...data, name }, mergePatch({ spec: { volumeName: `pv-${name}` } }));
    await volumes.create(volumeObject(name, at, metadata.uid ?? '', created));
    await patchStatus(api, persistentVolumes, { name: `pv-${name}` }, { phase: 'Bound' });
    for (const node of created) kubelets.disk.set(`${node}/pv-${name}_1`, 'old');
  }
  const addVolume = (...args: Parameters<typeof bind>) => addClaim(args[0]).then(() => bind(...args));
  for (const name of ['a', 'b']) await createReadyNode(api, name, { ...keeper, labels: { disk: name } });
  if (place) await addVolume('data', place);
  return {
    server,
    api,
    clock,
    reports,
    kubelets,
    volumes,
    claims,
    addClaim,
    bind,
    addVolume,
    context: context(api),
    interrupt: () => interrupt.abort(new Error('interrupted')),
    volume: () => volumes.get({ name: 'pv-data' }),
    annotate: (key: string, value: unknown) =>
      volumes.patch(
        { name: 'pv-data' },
        mergePatch({ metadata: { annotations: { [key]: value === null ? null : JSON.stringify(value) } } }),
      ),
    /**
     * Lists the directories of all nodes with their content. The random part of a new directory's name is replaced with
     * `new`.
     */
    files: () =>
      [...kubelets.disk]
        .map(
          ([key, content]) =>
            `${key.replace(/_[0-9a-f]{12}_default_data$/, '_new')}: ${hasFiles(content) ? content : 'empty'}`,
        )
        .sort(),
    /** Creates a pod that uses the given claims, and binds it to `node` the way the scheduler would. */
    async addUser(name: string, node: string | undefined, { owner = 'StatefulSet', uses = ['data'], spec = {} } = {}) {
      const mounts = uses.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } }));
      await createPod(api, name, { volumes: mounts, ...spec }, owner === '' ? {} : ownedBy(owner));
      const binding = { apiVersion: 'v1', kind: 'Binding', metadata: { name }, target: { kind: 'Node', name: node } };
      if (node)
        await client.transport.create(
          { group: '', version: 'v1', resource: 'pods', namespace: 'default', name, subresource: 'binding' },
          binding,
          {},
        );
    },
  };
}

export type VolumeCluster = Awaited<ReturnType<typeof createVolumeCluster>>;
export const holdKey = 'flotilla.dev/volume-hold';
export const failing = (message: string) => () => Promise.reject(new Error(message));
