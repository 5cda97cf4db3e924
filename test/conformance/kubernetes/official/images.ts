/**
 * Builds stand-ins for the images that Kubernetes' tests pull from registry.k8s.io. They hold the real Go and C programs
 * of those images, on Debian instead of Alpine. The test program names most tags, so a new release seldom needs a
 * change here.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { type LayerEntry, packTar } from '@flotilla/oci/test/support/image-bench';
import { addOnProgram, programPath, upstreamProgram } from '../../../support/programs.ts';
import { root } from '../../../support/runner/suites.ts';
import { type Blob, type Image, blobPath, packImage, toBlob } from './registry-storage.ts';

export const imageRegistry = 'registry.k8s.io';

const output = (command: string, ...args: readonly string[]): Buffer =>
  execFileSync(command, args, { maxBuffer: 2 ** 30 });
const lines = (bytes: Buffer): readonly string[] => bytes.toString().trim().split('\n');

const layer = async (...entries: readonly LayerEntry[]): Promise<Blob> => toBlob(await packTar(entries));
const link = (name: string, linkname: string): LayerEntry => ({ name, type: 'symlink', linkname });
const program = (name: string, path: string, mode = 0o755): LayerEntry => ({ name, text: readFileSync(path), mode });
/** Reads a file of `test/images/` in Kubernetes' source. */
const imageSource = (path: string): Buffer => readFileSync(join(programPath('upstream'), 'images', path));

/** The tags that only the tests' embedded manifests name, so that the test program does not list them. */
const namesInManifests = ['e2e-test-images/sample-device-plugin:1.8.0'];
const socketProxy = join(root, 'test/conformance/kubernetes/official/hostpathplugin.pl');

const users = `root:x:0:0:root:/root:/bin/sh
www-data:x:33:33::/var/www:/bin/false
nobody:x:65534:65534::/:/bin/false
`;
const groups = 'root:x:0:\nwww-data:x:33:\nnogroup:x:65534:\n';
const nginxConfig = `pid /tmp/nginx.pid;
error_log stderr;
events {}
http { access_log /dev/stdout; server { listen 80; root /usr/share/nginx/html; } }
`;

/**
 * Adds the commands that Alpine has and Debian lacks. /bin/sh is BusyBox, whose messages some tests compare. The `sh` on
 * the PATH is bash, because Debian's BusyBox, unlike that of the real images, drops variables with names like `data-1`.
 */
function alpineCommands(debianRoot: string, applets: readonly string[]): Promise<Blob> {
  const isMissing = (name: string) =>
    !['bin', 'sbin'].some((folder) => readdirSync(join(debianRoot, 'usr', folder)).includes(name));
  return layer(
    link('usr/local/bin/sh', '/usr/bin/bash'),
    ...['sh', 'sysctl', ...applets.filter(isMissing)].map((name) => link(`usr/bin/${name}`, 'busybox')),
  );
}

function busyboxRoot(applets: readonly string[]): Promise<Blob> {
  return layer(
    ...['bin/', 'etc/', 'var/'].map((name) => ({ name })),
    { name: 'root/', mode: 0o700 },
    { name: 'tmp/', mode: 0o1777 },
    { name: 'etc/passwd', text: users },
    { name: 'etc/group', text: groups },
    program('bin/busybox', '/usr/bin/busybox'),
    ...applets.map((name) => link(`bin/${name}`, 'busybox')),
  );
}

/** Returns the files from which `agnhost fake-registry-server` serves the image `pause:testing`. */
function fakeRegistryFiles(pause: Image): readonly LayerEntry[] {
  const { manifest, blobs } = packImage('pause:testing', pause);
  const home = 'var/registry/pause';
  return [
    { name: `${home}/manifests/testing`, text: manifest.digest },
    { name: `${home}/manifests/${blobPath(manifest)}`, text: manifest.bytes },
    ...blobs.map((blob) => ({ name: `${home}/blobs/${blobPath(blob)}`, text: blob.bytes })),
  ];
}

function agnhostFiles(pause: Image): Promise<Blob> {
  return layer(
    program('agnhost', upstreamProgram('agnhost')),
    link('agnhost-2', 'agnhost'),
    { name: 'uploads/' },
    ...['localhost.crt', 'localhost.key'].map((name) => ({ name, text: imageSource(`agnhost/porter/${name}`) })),
    { name: 'etc/passwd', text: `${users}user-defined-in-image:x:1000:1000::/:/bin/sh\n` },
    {
      name: 'etc/group',
      text: `${groups}user-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n`,
    },
    ...fakeRegistryFiles(pause),
  );
}

/** Returns the stand-ins, keyed by their repository in {@link imageRegistry}. */
async function buildRepositories(): Promise<Readonly<Record<string, Image>>> {
  const debianRoot = programPath('debian-e2e-images');
  const applets = lines(output('busybox', '--list')).filter((name) => name !== 'busybox');
  const debian = toBlob(output('tar', '--create', '--numeric-owner', '--exclude=./dev/*', '-C', debianRoot, '.'));
  const alpine = [debian, await alpineCommands(debianRoot, applets)];
  const busybox = await busyboxRoot(applets);
  const coredns = await layer(program('coredns', addOnProgram('coredns')));
  const pause = {
    layers: [await layer(program('pause', upstreamProgram('pause')))],
    config: { User: '65535:65535', Entrypoint: ['/pause'] },
  };
  const agnhost = [...alpine, coredns, await agnhostFiles(pause)];
  const pet = async (name: string): Promise<Image> => ({
    layers: [
      ...agnhost,
      await layer(
        { name: 'etc/os-release', text: 'NAME="Alpine Linux"\n' },
        { name: 'data.json', text: imageSource(`${name}/html/data.json`) },
      ),
    ],
    config: { Entrypoint: ['/agnhost'], Cmd: ['test-webserver'] },
  });
  const single = async (name: string, path = upstreamProgram(name)): Promise<Image> => ({
    layers: [busybox, await layer(program(name, path))],
    config: { Entrypoint: [`/${name}`] },
  });
  const nginx = await layer(
    { name: 'usr/share/nginx/html/index.html', text: '<h1>Welcome to nginx!</h1>\n' },
    { name: 'etc/nginx/nginx.conf', text: nginxConfig },
  );
  const devicePlugin = join(programPath('sample-device-plugin'), 'bin/sample-device-plugin');
  const [etcd = ''] = lines(output('which', 'etcd'));
  return {
    'build-image/distroless-iptables': { layers: [debian], config: {} },
    'e2e-test-images/agnhost': { layers: agnhost, config: { Entrypoint: ['/agnhost'], Cmd: ['pause'] } },
    'e2e-test-images/busybox': { layers: alpine, config: { Cmd: ['sh'] } },
    'e2e-test-images/glibc-dns-testing': { layers: [debian, coredns], config: { Cmd: ['bash'] } },
    'e2e-test-images/kitten': await pet('kitten'),
    'e2e-test-images/nautilus': await pet('nautilus'),
    'e2e-test-images/nginx': { layers: [...alpine, nginx], config: { Cmd: ['nginx', '-g', 'daemon off;'] } },
    'e2e-test-images/nonewprivs': {
      layers: [busybox, await layer(program('bin/nnp', upstreamProgram('nonewprivs'), 0o6755))],
      config: { Cmd: ['nnp'] },
    },
    'e2e-test-images/nonroot': { layers: [busybox], config: { User: '1234', Cmd: ['sh'] } },
    'e2e-test-images/regression-issue-74839': await single('regression-issue-74839'),
    'e2e-test-images/sample-apiserver': await single('sample-apiserver'),
    'e2e-test-images/sample-device-plugin': await single('sample-device-plugin', devicePlugin),
    etcd: { layers: [debian, await layer(program('usr/local/bin/etcd', etcd))], config: { Cmd: ['etcd'] } },
    pause,
    'sig-storage/hostpathplugin': {
      layers: [...alpine, await layer(program('hostpathplugin', socketProxy))],
      config: {},
    },
  };
}

/** Returns a stand-in for each image of the test program that has one, keyed by `REPOSITORY:TAG`. */
export async function buildImages(): Promise<ReadonlyMap<string, Image>> {
  const repositories = await buildRepositories();
  const names = lines(output(upstreamProgram('e2e.test'), '--list-images'))
    .filter((name) => name.startsWith(`${imageRegistry}/`))
    .map((name) => name.slice(imageRegistry.length + 1));
  return new Map(
    [...names, ...namesInManifests].flatMap((name) => {
      const image = repositories[name.replace(/:.*/, '')];
      return image ? [[name, image] as const] : [];
    }),
  );
}
