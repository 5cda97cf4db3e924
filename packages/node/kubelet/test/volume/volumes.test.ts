/**
 * Tests the kubelet's volumes: ConfigMap, Secret, projected, emptyDir and hostPath volumes, subPaths, and variables
 * from files.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import fc from 'fast-check';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { configMaps, events, pods, secrets, type Container, type KubeObject, type Volume } from '@flotilla/api';
import { clientOver, createMemoryServer, type ApiClient } from '@flotilla/api-client';
import { writeFilesAtOnce, type VolumeFiles } from '@flotilla/kubelet';
import { isReady, main, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';

async function output(bench: KubeletBench, pod: string): Promise<string> {
  await bench.podUntil(pod, ({ status }) => status?.phase === 'Succeeded');
  return (await bench.get(`/containerLogs/default/${pod}/main`)).text;
}

const configMap = (name: string, data: Readonly<Record<string, string>>): KubeObject =>
  ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace: 'default' }, data }) as KubeObject;

/** Returns a container that runs `script` with the volume `files` mounted at /files. */
const reader = (script: string, more: Partial<Container> = {}): Container =>
  main(sh(script), { volumeMounts: [{ name: 'files', mountPath: '/files' }], ...more });

t.test(
  'writeFilesAtOnce replaces any set of volume files with the new set, and does not rewrite unchanged files',
  async (t) => {
    const name = fc.constantFrom('a', 'b', 'sub/a', 'sub/b', 'sub/deep/a');
    const payload = fc.dictionary(name, fc.string({ maxLength: 3 }), { maxKeys: 4 });
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-files-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    await fc.assert(
      fc.asyncProperty(fc.array(payload, { minLength: 1, maxLength: 4 }), async (payloads) => {
        for (const files of payloads) {
          const wanted: VolumeFiles = new Map(
            Object.entries(files).map(([path, text]) => [path, { bytes: Buffer.from(text), mode: 0o640 }]),
          );
          await writeFilesAtOnce(directory, wanted, { nowMs: 0 });
          t.same(visibleFiles(directory), files);
          if (await writeFilesAtOnce(directory, wanted, { nowMs: 0 }))
            throw new Error('equal files were written again');
        }
      }),
      { numRuns: 50 },
    );
  },
);

/**
 * Returns the content of a volume's files by path, as a program in the container sees them: symlinks are followed, and
 * the internal `..` entries are skipped.
 */
function visibleFiles(directory: string, within = ''): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of readdirSync(join(directory, within))) {
    if (name.startsWith('..')) continue;
    const path = join(within, name);
    try {
      found[path] = readFileSync(join(directory, path), 'utf8');
    } catch {
      // The read failed because the entry is a directory, so descend into it.
      Object.assign(found, visibleFiles(directory, path));
    }
  }
  return found;
}

/**
 * Wraps a client so that it answers TokenRequests, which the in-memory API server does not support. The fake tokens are
 * numbered and expire after `seconds`.
 */
function withTokens(client: ApiClient, seconds: number): { readonly client: ApiClient; readonly asked: unknown[] } {
  const asked: unknown[] = [];
  const { transport } = client;
  const create: typeof transport.create = (ref, body, options) => {
    if (ref.subresource !== 'token') return transport.create(ref, body, options);
    asked.push({ account: ref.name, ...(body as { spec: object }).spec });
    const expirationTimestamp = new Date(Date.now() + seconds * 1000).toISOString();
    return Promise.resolve({
      ...(body as KubeObject),
      status: { token: `token ${asked.length}`, expirationTimestamp },
    });
  };
  return { client: clientOver({ ...transport, create }, { fieldManager: 'test', fence: undefined }), asked };
}

t.test(
  'a projected volume contains tokens, ConfigMap keys and pod fields, and updates each when its source changes',
  async (t) => {
    const api = createMemoryServer();
    const { client, asked } = withTokens(api.client(), 1);
    const bench = await openKubelet(t, { client });
    const maps = client.resource(configMaps);
    await maps.create(configMap('colours', { sky: 'blue', grass: 'green' }));
    const volume: Volume = {
      name: 'files',
      projected: {
        sources: [
          { serviceAccountToken: { path: 'token', audience: 'vault', expirationSeconds: 600 } },
          { configMap: { name: 'colours', items: [{ key: 'sky', path: 'of/sky' }] } },
          { secret: { name: 'absent', optional: true } },
          {
            downwardAPI: {
              items: [
                { path: 'labels', fieldRef: { fieldPath: 'metadata.labels' } },
                {
                  path: 'limit',
                  resourceFieldRef: { containerName: 'main', resource: 'limits.memory', divisor: '1Mi' },
                },
              ],
            },
          },
        ],
      },
    };
    const resource = client.resource(pods);
    await resource.create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'follows', namespace: 'default', labels: { tier: 'one' } },
      spec: {
        nodeName: 'node-1',
        terminationGracePeriodSeconds: 1,
        volumes: [volume],
        containers: [reader('sleep 3600', { resources: { limits: { memory: '64Mi' } } })],
      },
    });
    const pod = await until(async () => {
      const found = await resource.get({ namespace: 'default', name: 'follows' });
      return isReady(found) && found;
    });
    const directory = join(bench.directory, 'pods', pod.metadata.uid ?? '', 'volumes/files');
    const read = (file: string): string => readFileSync(join(directory, file), 'utf8');
    t.match(read('token'), /^token \d$/);
    t.same([read('of/sky'), read('labels'), read('limit')], ['blue', 'tier="one"', '64']);
    t.match(asked[0], {
      account: 'default',
      audiences: ['vault'],
      expirationSeconds: 600,
      boundObjectRef: { kind: 'Pod', name: 'follows', uid: pod.metadata.uid },
    });

    const merge = 'application/merge-patch+json';
    const at = { namespace: 'default', name: 'colours' };
    await maps.patch(at, { type: merge, body: { data: { sky: 'red' } } });
    await until(() => read('of/sky'), { equals: 'red' });
    const metadata = { labels: { tier: 'two' } };
    await resource.patch({ ...at, name: 'follows' }, { type: merge, body: { metadata } });
    await until(() => read('labels'), { equals: 'tier="two"' });
    const before = asked.length;
    await until(() => asked.length > before);
    await until(() => read('token') === `token ${asked.length}`);
  },
);

t.test(
  "a pod waits with a FailedMount Event while a volume's source is missing, and starts once it exists",
  async (t) => {
    const bench = await openKubelet(t);
    const waiting = join(bench.directory, 'machine');
    const cases: Readonly<Record<string, readonly [volume: Omit<Volume, 'name'>, problem: RegExp]>> = {
      map: [{ configMap: { name: 'late' } }, /configmap "late" not found/],
      key: [
        { configMap: { name: 'early', items: [{ key: 'no', path: 'no' }] } },
        /references non-existent config key: no/,
      ],
      path: [{ hostPath: { path: waiting, type: 'Directory' } }, /hostPath type check failed: .* is not a directory/],
    };
    await bench.client.resource(configMaps).create(configMap('early', {}));
    for (const [name, [volume]] of Object.entries(cases)) {
      await bench.createPod(name, {
        restartPolicy: 'Never',
        volumes: [{ name: 'files', ...volume }],
        containers: [reader('ls files')],
      });
    }
    for (const [name, [, problem]] of Object.entries(cases)) {
      await bench.podUntil(name, ({ status }) =>
        problem.test(status?.containerStatuses?.[0]?.state?.waiting?.message ?? ''),
      );
    }
    const told = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      const failed = items.filter(({ reason }) => reason === 'FailedMount');
      return failed.length === 3 && failed;
    });
    t.match(told.map(({ message }) => message).join('\n'), /MountVolume\.SetUp failed for volume "files" : configmap/);
    await bench.client.resource(configMaps).create(configMap('late', { key: 'x' }));
    t.equal(await output(bench, 'map'), 'key\n');
    mkdirSync(waiting);
    writeFileSync(join(waiting, 'there'), '');
    t.equal(await output(bench, 'path'), 'there\n');
  },
);

t.test(
  'the kubelet mounts memory-backed emptyDirs, creates missing hostPaths, and mounts a single Secret key by subPath',
  needs('Linux'),
  async (t) => {
    const bench = await openKubelet(t);
    const data = { word: Buffer.from('sesame').toString('base64') };
    const metadata = { name: 'door', namespace: 'default' };
    await bench.client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata, data, type: 'Opaque' });
    const made = join(bench.directory, 'machine/made');
    const cases: Readonly<Record<string, readonly [volume: Omit<Volume, 'name'>, script: string, printed: string]>> = {
      memory: [
        { emptyDir: { medium: 'Memory' } },
        'stat -L -f -c %T files; echo x > files/x; cat files/x',
        'tmpfs\nx\n',
      ],
      directory: [{ hostPath: { path: made, type: 'DirectoryOrCreate' } }, 'echo x > files/x; ls files', 'x\n'],
      file: [{ hostPath: { path: `${dirname(made)}.txt`, type: 'FileOrCreate' } }, 'echo y > files; cat files', 'y\n'],
      untyped: [{ hostPath: { path: `${made}-too` } }, 'test -d files && echo yes', 'yes\n'],
    };
    for (const [name, [volume, script]] of Object.entries(cases)) {
      await bench.createPod(name, {
        restartPolicy: 'Never',
        volumes: [{ name: 'files', ...volume }],
        containers: [reader(script)],
      });
    }
    await bench.createPod('key', {
      restartPolicy: 'Never',
      volumes: [{ name: 'files', secret: { secretName: 'door' } }],
      containers: [reader('cat word', { volumeMounts: [{ name: 'files', mountPath: '/word', subPath: 'word' }] })],
    });
    for (const [name, [, , printed]] of Object.entries(cases)) t.equal(await output(bench, name), printed, name);
    t.equal(await output(bench, 'key'), 'sesame');
    const uid = (await bench.pod('memory'))?.metadata.uid ?? '';
    const inMemory = realpathSync(join(bench.directory, 'pods', uid, 'volumes/files'));
    t.match(inMemory, /^\/dev\/shm\//);
    await bench.deletePod('memory');
    await until(() => !existsSync(dirname(inMemory)));
  },
);

t.test(
  'writeFilesAtOnce does not follow symlinks that a container has tampered with, and keeps mount points',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-files-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const [volume, outside] = [join(directory, 'volume'), join(directory, 'outside')];
    const files: VolumeFiles = new Map([['a', { bytes: Buffer.from('guess'), mode: 0o644 }]]);
    mkdirSync(outside);
    writeFileSync(join(outside, 'a'), 'guess');
    await writeFilesAtOnce(volume, files, { nowMs: 0 });
    mkdirSync(join(volume, 'point'));
    const replace = (name: string, target: string): void => {
      rmSync(join(volume, name), { recursive: true });
      symlinkSync(target, join(volume, name));
    };
    const version = (): string => readlinkSync(join(volume, '..data'));
    const attacks: Readonly<Record<string, () => void>> = {
      data: () => replace('..data', '../outside'),
      version: () => replace(version(), outside),
      file: () => replace(join(version(), 'a'), join(outside, 'a')),
      absent: () => replace('..data', '..2000'),
      directory() {
        rmSync(join(volume, '..data'));
        mkdirSync(join(volume, '..data'));
      },
    };
    for (const [name, attack] of Object.entries(attacks)) {
      attack();
      t.ok(await writeFilesAtOnce(volume, files, { nowMs: 0 }), name);
      t.equal(dirname(realpathSync(join(volume, 'a'))), join(realpathSync(volume), version()), name);
    }
    t.same(readdirSync(outside), ['a']);
    t.ok(existsSync(join(volume, 'point')));
  },
);

t.test('the directories that the kubelet creates for a subPath get the mode of their volume', async (t) => {
  const bench = await openKubelet(t);
  const volumeMounts = [
    { name: 'files', mountPath: '/files' },
    { name: 'files', mountPath: '/part', subPath: 'one/two' },
  ];
  await bench.createPod('modes', {
    restartPolicy: 'Never',
    volumes: [{ name: 'files', emptyDir: {} }],
    containers: [reader('ls -ld files/one files/one/two | cut -c 2-10', { volumeMounts })],
  });
  t.equal(await output(bench, 'modes'), 'rwxrwxrwx\nrwxrwxrwx\n');
});

t.test(
  'pod volumes are hidden from other users of the machine, and a restarted kubelet removes the volumes of pods deleted during its downtime',
  needs('Linux'),
  async (t) => {
    const bench = await openKubelet(t, { stopPodsOnClose: false });
    const volumeOf = async (name: string) => {
      const { metadata } = await bench.createPod(name, {
        restartPolicy: 'Never',
        volumes: [{ name: 'files', emptyDir: { medium: 'Memory' } }],
        containers: [reader('touch files/mark')],
      });
      await output(bench, name);
      const onDisk = join(bench.directory, 'pods', metadata.uid ?? '');
      const logs = join(bench.directory, 'var-log/pods', `default_${name}_${metadata.uid}`);
      return { onDisk, logs, inMemory: dirname(realpathSync(join(onDisk, 'volumes/files'))) };
    };
    const [gone, kept] = [await volumeOf('gone'), await volumeOf('kept')];
    for (const path of [gone.onDisk, gone.inMemory]) t.equal(statSync(dirname(path)).mode & 0o066, 0);
    await bench.kubelet.close();
    await bench.deletePod('gone', 0);
    await bench.start({ stopPodsOnClose: true });
    await until(() => !Object.values(gone).some((path) => existsSync(path)));
    t.ok([kept.logs, join(kept.onDisk, 'volumes/files/mark')].every((path) => existsSync(path)));
    await bench.kubelet.close();
    t.notOk(existsSync(dirname(kept.inMemory)), 'a kubelet that ends its pods leaves nothing in memory');
  },
);

t.test(
  'fileKeyRef reads a variable from a file that an init container wrote, but never from outside the volume',
  async (t) => {
    const bench = await openKubelet(t);
    writeFileSync(join(bench.directory, 'outside'), "KEY='of the machine'\n");
    const text = "# Settings.\n\n  OTHER='KEY=\nKEY=' # No key.\nEMPTY= \nKEY='two $x\n# lines'\nKEY='late'";
    const write = `printf %s "$TEXT" > files/env`;
    const cases: Readonly<Record<string, readonly [script: string, ref: object, outcome: string | RegExp]>> = {
      found: [write, {}, 'two $x\n# lines\n'],
      empty: [write, { key: 'EMPTY' }, '\n'],
      linked: [`${write}2; ln -s env2 files/env`, {}, 'two $x\n# lines\n'],
      'optional-key': [write, { key: 'NO', optional: true }, 'unset\n'],
      'optional-file': ['true', { optional: true }, 'unset\n'],
      absent: [write, { key: 'NO' }, /key "NO" not found in file "env"/],
      unquoted: ['(echo; echo KEY=bare) > files/env', {}, /line 2 does not have the form/],
      out: [`ln -s ${bench.directory}/outside files/env`, { optional: true }, /escapes the volume/],
      dangling: [`ln -s ${bench.directory}/absent files/env`, { optional: true }, /escapes the volume/],
      pipe: ['mkfifo files/env', {}, /not a regular file/],
      huge: ['head -c 2000000 /dev/zero > files/env', {}, /exceeds 1048576 bytes/],
    };
    for (const [name, [script, ref]] of Object.entries(cases)) {
      const fileKeyRef = { volumeName: 'files', path: 'env', key: 'KEY', optional: false, ...ref };
      await bench.createPod(name, {
        restartPolicy: 'Never',
        volumes: [{ name: 'files', emptyDir: {} }],
        initContainers: [reader(script, { name: 'writer', env: [{ name: 'TEXT', value: text }] })],
        containers: [main(sh('echo "${WORD-unset}"'), { env: [{ name: 'WORD', valueFrom: { fileKeyRef } }] })],
      });
    }
    for (const [name, [, , outcome]] of Object.entries(cases)) {
      if (typeof outcome === 'string') t.equal(await output(bench, name), outcome, name);
      else t.match(await bench.configErrorOf(name), outcome, name);
    }
  },
);
