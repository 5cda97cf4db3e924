/**
 * These tests check how volumes, bind mounts, secrets and configs are translated, which objects are created for them,
 * and when they pin a service to a node.
 */
import t from 'tap';
import { selectServices, translate } from '@flotilla/compose/project';
import { applyUserNamespaceMode, withKeptIds } from '../../../dist/project/translation/keep-id.js';
import { type TranslationSetup, describeRefusal, load, translateFile, web } from '../../support/projects.ts';
import { asJson } from '../../support/results.ts';

const mebibyte = 2 ** 20;
const labels = { 'compose.flotilla.dev/project': 'shop' };
const metadata = (name: string, annotations?: object) => ({
  name,
  namespace: 'shop',
  labels,
  ...(annotations && { annotations }),
});

const claim = (name: string, annotations?: object) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: metadata(name, annotations),
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
});

const immutable = (kind: string, name: string, content: object, annotations?: object) => ({
  apiVersion: 'v1',
  kind,
  metadata: metadata(name, annotations),
  immutable: true,
  ...content,
});

/** Translates a compose file, and returns the storage-related parts of the result that are not empty. */
function storage(text: string, setup: TranslationSetup = {}): unknown {
  const { task, objects, externals, directories, warnings } = translateFile(text, setup);
  const results = { mounts: task?.mounts, files: task?.files, objects, externals, directories, warnings };
  return asJson(Object.fromEntries(Object.entries(results).filter(([, items]) => items?.length !== 0)));
}

await t.test(
  'translate turns anonymous volumes and tmpfs mounts into task mounts without creating any object',
  async (t) => {
    const flags = ['noexec', 'nosuid'];
    const cases: readonly (readonly [string, readonly object[], ...string[]])[] = [
      ['volumes: [data]', [{ type: 'volume', target: '/data' }]],
      [
        'volumes: [{type: volume, target: /a, read_only: true, volume: {nocopy: true, subpath: s}}]',
        [{ type: 'volume', target: '/a', readOnly: true, noCopy: true, subPath: 's' }],
      ],
      [
        'volumes: [{type: tmpfs, target: /a, tmpfs: {size: 1k}}, {type: tmpfs, target: /b}]',
        [
          { type: 'tmpfs', target: '/a', sizeBytes: 1024, flags },
          { type: 'tmpfs', target: '/b', flags },
        ],
      ],
      [
        'shm_size: 1k, tmpfs: /a',
        [
          { type: 'tmpfs', target: '/a', flags },
          { type: 'tmpfs', target: '/dev/shm', sizeBytes: 1024 },
        ],
      ],
      [
        'tmpfs: "/a:ro,size=1k,size=2k,exec,mode=1777,uid=5,noexec,noatime"',
        [
          {
            type: 'tmpfs',
            target: '/a',
            readOnly: true,
            sizeBytes: 2048,
            mode: 0o1777,
            owner: { uid: 5, gid: 0 },
            flags,
          },
        ],
        'tmpfs: option noatime is ignored',
      ],
      ['tmpfs: "/a:noexec,exec"', [{ type: 'tmpfs', target: '/a', flags: ['nosuid'] }]],
      [
        'volumes: [{type: tmpfs, target: /a, tmpfs: {mode: 448}}]',
        [{ type: 'tmpfs', target: '/a', mode: 0o700, flags }],
      ],
      ['tmpfs: "/a:exec,suid"', [{ type: 'tmpfs', target: '/a' }]],
      ['shm_size: 1k, tmpfs: /dev/shm', [{ type: 'tmpfs', target: '/dev/shm', flags }]],
      ['volumes: ["/etc:/a:Z,rslave"]', [{ type: 'bind', source: '/etc', target: '/a', followsHost: true }]],
      [
        'volumes: [/a, "/run/docker.sock:/c"]',
        [{ type: 'volume', target: '/a' }],
        'volumes: /run/docker.sock is ignored: there is no Docker Engine',
      ],
    ];
    for (const [keys, mounts, ...lines] of cases) {
      const warnings = lines.map((line) => `services.web.${line}`);
      t.strictSame(storage(web(keys)), { mounts, ...(warnings.length > 0 && { warnings }) }, keys);
    }
  },
);

await t.test(
  'translate creates a PersistentVolumeClaim for a named volume, unless the volume is external or binds a directory',
  async (t) => {
    const mounts = (source: string) => [{ type: 'volume', source, target: '/a' }];
    const data = { mounts: mounts('data'), objects: [claim('data')] };
    const cases = [
      ['', data],
      ['driver: local', data],
      [
        'name: a_b',
        { mounts: mounts('a-b-648fa'), objects: [claim('a-b-648fa', { 'compose.flotilla.dev/volume-name': 'a_b' })] },
      ],
      [
        'external: true, name: outer',
        { mounts: mounts('outer'), externals: [{ kind: 'PersistentVolumeClaim', name: 'outer', volume: 'outer' }] },
      ],
      [
        'labels: {a: b, "c d": e}',
        {
          ...data,
          objects: [claim('data', { a: 'b' })],
          warnings: ['volumes.data.labels.c d: ignored: not a valid name for an annotation'],
        },
      ],
      [
        'driver_opts: {o: "rw,bind", device: /}',
        { mounts: [{ type: 'bind', mustExist: true, source: '/', target: '/a' }] },
      ],
      [
        'driver_opts: {o: "ro,rbind", device: /}',
        { mounts: [{ type: 'bind', mustExist: true, source: '/', target: '/a', readOnly: true }] },
      ],
    ] as const;
    for (const [keys, results] of cases)
      t.strictSame(
        storage(`${web('volumes: ["data:/a"]')}\nvolumes: {data: {${keys}}}`),
        results,
        keys || 'no settings',
      );

    const below = web('volumes: [{type: volume, source: data, target: /a, volume: {subpath: tmp}}]');
    t.strictSame(storage(`${below}\nvolumes: {data: {driver_opts: {o: bind, device: /}}}`), {
      mounts: [{ type: 'bind', mustExist: true, source: '/tmp', target: '/a' }],
    });
  },
);

await t.test(
  'translate marks a volume as per-node if a global service mounts it, even if that service is disabled',
  async (t) => {
    const { objects } = translateFile(`
services:
  web: {image: i, volumes: ["own:/a", "shared:/b"]}
  db: {image: i, volumes: ["own:/a"], deploy: {mode: replicated-job}}
  agent: {image: i, profiles: [a], volumes: ["shared:/b"], deploy: {mode: global-job}}
volumes: {own: , shared: }`);
    t.strictSame(objects, [claim('own'), claim('shared', { 'flotilla.dev/volume-per-node': 'true' })]);
  },
);

const tree = { file: 'text', 'run.sh': '#!/bin/sh', 'directory/file': '' };
const bind = (source: string, more: object = {}) => [{ type: 'bind', source, target: '/a', ...more }];

await t.test(
  'on a local cluster, a bind mount uses the host path directly, and the short syntax creates a missing directory',
  async (t) => {
    const cases = [
      ['"./file:/a:ro"', { mounts: bind('/home/shop/file', { readOnly: true }) }],
      ['"./new:a"', { mounts: bind('/home/shop/new'), directories: ['/home/shop/new'] }],
      [
        '{type: bind, source: new, target: /a, bind: {create_host_path: true}}',
        { mounts: bind('/home/shop/new'), directories: ['/home/shop/new'] },
      ],
    ] as const;
    for (const [volume, results] of cases)
      t.strictSame(storage(web(`volumes: [${volume}]`), { tree }), results, volume);
    for (const options of ['', 'bind: {create_host_path: false}']) {
      const text = web(`volumes: [{type: bind, source: new, target: /a, ${options}}]`);
      t.equal(
        describeRefusal(() => storage(text)),
        'compose.yaml:1: services.web.volumes: new does not exist',
      );
    }
  },
);

await t.test(
  'on a remote cluster, a bind-mounted project file is copied into a Secret, and any other path refers to the node',
  async (t) => {
    const copied = (name: string, content: string, more: object = {}) => ({
      files: [{ kind: 'Secret', name, key: 'content', target: '/a', ...more }],
      objects: [immutable('Secret', name, { data: { content: btoa(content) } })],
    });
    const notCopied = (name: string) => ({
      mounts: [{ type: 'bind', source: `/home/shop/${name}`, target: '/a', mustExist: true }],
      warnings: [`services.web.volumes: ${name} is not copied: it must exist on each node that may run the service`],
    });
    const cases = [
      ['./file:/a:ro', copied('file-73e1267cda', 'text')],
      [
        './file:/a',
        {
          ...copied('file-73e1267cda', 'text'),
          warnings: ['services.web.volumes: file is copied to the cluster, and is read-only there'],
        },
      ],
      ['./directory:/a', notCopied('directory')],
      ['./missing:/a', notCopied('missing')],
      ['../shopping:/a', { mounts: bind('/home/shopping') }],
    ] as const;
    for (const [volume, results] of cases)
      t.strictSame(storage(web(`volumes: ["${volume}"]`), { tree, cluster: 'remote' }), results, volume);
    const script = translateFile(web('volumes: ["./run.sh:/a:ro"]'), { tree, cluster: 'remote' });
    t.equal(script.task?.files?.[0]?.mode, 0o555, 'a script stays executable');
  },
);

await t.test('translate copies a file to a remote cluster only if the file is at most 1 MiB', async (t) => {
  const setup = (bytes: number) => ({ tree: { file: Buffer.alloc(bytes) }, cluster: 'remote' }) as const;
  const [mounted, secret] = [
    web('volumes: ["./file:/a:ro"]'),
    `${web('secrets: [key]')}\nsecrets: {key: {file: file}}`,
  ];
  t.strictSame(
    [mebibyte, mebibyte + 1].map((bytes) => translateFile(mounted, setup(bytes)).objects.length),
    [1, 0],
  );
  t.strictSame(
    [mebibyte, mebibyte + 1].map((bytes) => describeRefusal(() => translateFile(secret, setup(bytes)))),
    ['accepted', 'compose.yaml:2: secrets.key: is larger than 1 MiB: use a volume'],
  );
});

await t.test(
  'translate turns a secret into a Secret and a config into a ConfigMap, each named with a hash of its content',
  async (t) => {
    const text = `
services:
  web:
    image: i
    secrets: [{source: a_b, target: token, mode: 0400}]
    configs: [site, {source: image, target: etc/image}, {source: outer, uid: "1"}]
secrets: {a_b: {environment: TOKEN, labels: {a: b, "c d": e}}}
configs: {site: {content: one}, image: {file: image}, outer: {external: true, name: my_db}}`;
    const key = 'content';
    t.strictSame(storage(text, { env: { TOKEN: 'secret' }, tree: { image: Buffer.of(0xff) }, cluster: 'remote' }), {
      files: [
        { kind: 'Secret', name: 'a-b-648fa-1c1185e02f', key, target: '/run/secrets/token', mode: 0o400 },
        { kind: 'ConfigMap', name: 'site-69de54b8a5', key, target: '/site' },
        { kind: 'ConfigMap', name: 'image-33765a48a7', key, target: '/etc/image' },
        { kind: 'ConfigMap', name: 'my-db-e0a37', key, target: '/outer', owner: { uid: 1, gid: 0 } },
      ],
      objects: [
        immutable('Secret', 'a-b-648fa-1c1185e02f', { data: { content: btoa('secret') } }, { a: 'b' }),
        immutable('ConfigMap', 'site-69de54b8a5', { data: { content: 'one' } }),
        immutable('ConfigMap', 'image-33765a48a7', { binaryData: { content: '/w==' } }),
      ],
      externals: [{ kind: 'ConfigMap', name: 'my-db-e0a37' }],
      warnings: ['secrets.a_b.labels.c d: ignored: not a valid name for an annotation'],
    });
  },
);

await t.test(
  'on a multi-machine cluster, a service that needs local files or addresses is pinned to the machine that runs compose',
  async (t) => {
    const here = ['node.hostname==here'];
    const cases = [
      ['', undefined],
      ['ports: ["80:80", "127.0.0.1:81:81"]', here],
      ['ports: ["80:80", "0.0.0.0:81:81", "[::]:82:82"]', undefined],
      ['volumes: [/b, "./directory:/a:ro"]', here],
      ['volumes: [".:/a"]', here],
      ['volumes: ["./file:/a"]', here],
      ['volumes: ["./missing:/a:ro"]', here],
      ['volumes: ["./file:/a:ro"]', undefined],
      ['volumes: ["../shopping:/a"]', undefined],
      ['volumes: ["./file:/a"], deploy: {mode: global}', undefined],
      ['volumes: ["./file:/a"], deploy: {placement: {}}', here],
      ['volumes: ["./file:/a"], deploy: {placement: {constraints: [node.role==worker]}}', ['node.role==worker']],
      ['volumes: ["other:/b", "shared:/a"]', here],
      ['volumes: ["other:/a", /b, "/etc:/etc"]', undefined],
    ] as const;
    const disabled = 'debug: {image: i, profiles: [a], volumes: [".:/a", "shared:/b", /c, "/etc:/etc"]}';
    for (const [keys, constraints] of cases) {
      const text = `services: {web: {image: i, ${keys}}, ${disabled}}\nvolumes: {shared: , other: }`;
      t.strictSame(
        translateFile(text, { tree, cluster: 'machines' }).task?.placement?.constraints,
        constraints,
        keys || 'no keys',
      );
    }
  },
);

await t.test(
  "withKeptIds maps the host user's ID into a service that has a bind mount and sets PUID to that ID, and into the services that share its volumes",
  async (t) => {
    const { project } = load(`
services:
  web: {image: i, environment: {PUID: "1000"}, volumes: [".:/app", "a:/a"]}
  worker: {image: i, volumes: ["a:/a", "b:/b"]}
  backup: {image: i, volumes: ["b:/b"]}
  heir: {image: i, volumes_from: [backup]}
  alone: {image: i, user: "1000:1000", volumes: [".:/app"]}
  other: {image: i, environment: {LIMIT: "1000"}, volumes: [".:/app", "c:/c"]}
  beside: {image: i, user: "1000", volumes: ["c:/c"]}
volumes: {a: , b: , c: }`);
    const keeping = (uid: number, ...names: string[]) => {
      const selected = withKeptIds(selectServices(project, names, { dependencies: false }), uid);
      return [...translate(selected, { sharesFiles: false }).services]
        .flatMap(([name, { spec }]) => (spec.task.labels?.['flotilla.dev/keep-id'] === 'true' ? name : []))
        .sort();
    };
    t.strictSame([keeping(1000), keeping(1001), keeping(0)], [['backup', 'heir', 'web', 'worker'], [], []]);
    t.strictSame(
      [keeping(1000, 'web'), keeping(1000, 'backup', 'beside')],
      [['web'], ['backup']],
      'a command for some of the services gives them the same annotation, so it does not recreate them',
    );
  },
);

await t.test(
  "a Compose service with `userns_mode: keep-id` gets the host user's ID mapped into its container, and runs as that user unless it sets `user`",
  async (t) => {
    const { project } = load(`
services:
  web: {image: i, userns_mode: keep-id, volumes: ["a:/a"]}
  worker: {image: i, volumes: ["a:/a"]}
  admin: {image: i, userns_mode: keep-id, user: root}
  annotated: {image: i, annotations: {flotilla.dev/keep-id: "true"}, volumes: ["b:/b"]}
  backup: {image: i, volumes: ["b:/b"]}
  plain: {image: i, userns_mode: host}
volumes: {a: , b: }`);
    const { services } = applyUserNamespaceMode(withKeptIds(project, 1000), '1000:100');
    const users = Object.entries(services).flatMap(([name, { annotations, user = '' }]) =>
      annotations?.['flotilla.dev/keep-id'] === 'true' ? [[name, user] as const] : [],
    );
    t.strictSame(Object.fromEntries(users), { web: '1000:100', worker: '', admin: 'root', annotated: '', backup: '' });
    t.strictSame(translateFile(web('userns_mode: keep-id')).task?.labels, { 'flotilla.dev/keep-id': 'true' });
  },
);
