/**
 * The third-party programs and client libraries that tests need. They are kept in the user's cache directory, under a name with a hash of
 * their sources: other clones share them, and a change of the sources leads to a new build. All Go programs but containerd come from the one
 * module in this folder, so that what they share is compiled once.
 *
 * `make tools` installs those that need no Go or Java build. `make test-long` builds whatever its files need.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';

/** Program → its Go package. Those that start with `./` are ours and lie beside this file; `envtest` is a test suite. */
export const goPackages = {
  apimachinery: './apimachinery',
  'controller-runtime': './controller',
  envtest: './envtest',
  'apiextensions-apiserver': 'k8s.io/apiextensions-apiserver',
  etcd: 'go.etcd.io/etcd/server/v3',
  h2spec: 'github.com/summerwind/h2spec/cmd/h2spec',
} as const;
export type GoProgram = keyof typeof goPackages;

/** Library → the file beside this one that pins its version. Each is installed as a folder. */
export const libraryManifests = {
  buildah: 'buildah/environment.yml',
  containerd: 'containerd/packages.txt',
  'debian-booted': 'debian/booted.json',
  'debian-kernel-amd64': 'debian/kernel-amd64.json',
  'debian-nfs': 'debian/nfs.json',
  'debian-qemu': 'debian/qemu.json',
  'debian-root-arm64': 'debian/root-arm64.json',
  'docker-compose': 'docker-compose/environment.yml',
  'guestbook-packages': '../../examples/compose/web/package.json',
  kubernetes: 'kubernetes/environment.yml',
  'add-ons': 'add-ons/environment.yml',
  'docker-cli': 'docker-cli/environment.yml',
  grpcurl: 'grpcurl/environment.yml',
  minio: 'minio/environment.yml',
  mongodb: 'mongodb/environment.yml',
  'node-arm64': 'node-arm64/package.json',
  'previous-release': 'previous-release/commit.txt',
  redis: 'redis/environment.yml',
  runc: 'runc/environment.yml',
  tilt: 'tilt/environment.yml',
  'python-grpc': '../../examples/grpc/requirements.txt',
  'python-kubernetes': 'python/requirements.txt',
  'java-fabric8': 'java/pom.xml',
  'package-tools': 'package-tools/package.json',
  'test-runners': 'node/package.json',
} as const;
export type Library = keyof typeof libraryManifests;

export type Tool = GoProgram | Library;
export const tools = [...Object.keys(goPackages), ...Object.keys(libraryManifests)] as readonly Tool[];

/** The tools of `make tools` and CI, which need no compiler. */
export const prebuiltTools: readonly Tool[] = [
  'buildah',
  'debian-booted',
  'docker-cli',
  'docker-compose',
  'grpcurl',
  'kubernetes',
  'minio',
  'package-tools',
  'python-grpc',
  'python-kubernetes',
  'test-runners',
];

export const isLibrary = (tool: Tool): tool is Library => tool in libraryManifests;

/** This folder. */
export const toolSources = fileURLToPath(new URL('../../test/tools/', import.meta.url));
export const programsDirectory = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'flotilla', 'tools');

function sourcesOf(tool: Tool): readonly string[] {
  if (isLibrary(tool)) return [libraryManifests[tool]];
  const goPackage = goPackages[tool];
  const own = goPackage.startsWith('./')
    ? readdirSync(join(toolSources, goPackage)).filter((name) => name.endsWith('.go'))
    : [];
  return ['go.mod', 'go.sum', ...own.toSorted().map((name) => join(goPackage, name))];
}

/** Python's libraries have parts that only the version of Python can load for which they were installed. */
const pythonVersion = (): string => spawnSync('python3', ['--version'], { encoding: 'utf8' }).stdout ?? '';

/** A Debian root has the release of the machine that built it. */
const systemRelease = (): string => (existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '');

/** The path of the program or the library, once it is built. */
export function programPath(tool: Tool): string {
  const hash = createHash('sha256');
  for (const name of sourcesOf(tool)) hash.update(`${name}\0`).update(readFileSync(join(toolSources, name)));
  if (tool.startsWith('python-')) hash.update(pythonVersion());
  if (tool.startsWith('debian-')) hash.update(systemRelease());
  return join(programsDirectory, `${tool}-${hash.digest('hex').slice(0, 16)}`);
}

/** The path of a program from conda-forge, such as `kubectl`, `helm` or `kube-apiserver`. */
export const kubernetesProgram = (name: string): string => join(programPath('kubernetes'), 'bin', name);

/** The path of `coredns`, `traefik` or `prometheus`. */
export const addOnProgram = (name: string): string => join(programPath('add-ons'), 'bin', name);

export const skipsWithoutBuild = 'needs a Go or Java build: make test-long';

/** Returns tap's `skip` for a test that needs `tool`. CI skips Go and Java even where they are cached, so that it is the same everywhere. */
export function skipWithout(tool: Tool): string | false {
  const isInstalled = existsSync(programPath(tool));
  if (prebuiltTools.includes(tool)) return !isInstalled && `${tool} is not installed: make tools`;
  if (tool === 'previous-release') return !isInstalled && 'the previous release is not built: make test-long';
  const isWanted = process.env['CI'] !== 'true' || fullSizeOnly.skip === false;
  return !(isInstalled && isWanted) && skipsWithoutBuild;
}

/** Returns the tools that test files pass to `skipWithout`, which they must do with a string literal. */
export function toolsNeededBy(files: readonly string[]): readonly Tool[] {
  const sources = files.map((file) => readFileSync(resolve(toolSources, '../..', file), 'utf8'));
  return tools.filter((tool) => sources.some((source) => source.includes(`skipWithout('${tool}')`)));
}
