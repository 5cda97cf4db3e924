/**
 * Lists and locates the third-party programs and client libraries that tests need. Each is stored in the user's cache
 * directory, under a name that includes a hash of its sources. Clones of the repository therefore share them, and a
 * change to the sources causes a new build. All Go programs except containerd, cert-manager, etcd's tests and
 * Kubernetes' own come from a single Go module, so that their shared dependencies are compiled once.
 *
 * `make tools` installs the tools that need no Go or Java build. `make test-long` builds whatever its test files need.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { homeDirectory } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';

/**
 * Maps each Go program to its package. Packages that start with `./` are Flotilla's own, and are in `tools/programs/`.
 * `envtest` is compiled as a Go test binary.
 */
export const goPackages = {
  apimachinery: './apimachinery',
  'client-go': './client-go',
  'controller-runtime': './controller',
  envtest: './envtest',
  recipes: './recipes',
  'apiextensions-apiserver': 'k8s.io/apiextensions-apiserver',
  etcd: 'go.etcd.io/etcd/server/v3',
  h2spec: 'github.com/summerwind/h2spec/cmd/h2spec',
} as const;
export type GoProgram = keyof typeof goPackages;

/**
 * Maps each library or prebuilt tool to the manifest that pins its version, relative to `tools/programs/`. Each is
 * installed as a directory.
 */
export const libraryManifests = {
  buildah: 'buildah/environment.yml',
  'cert-manager': 'cert-manager/go.mod',
  containerd: 'containerd/packages.txt',
  'debian-booted': 'debian/booted.json',
  'debian-docker': 'debian/docker.txt',
  'debian-e2e-images': 'debian/e2e-images.json',
  'debian-kernel-amd64': 'debian/kernel-amd64.json',
  'debian-nfs': 'debian/nfs.json',
  'debian-qemu': 'debian/qemu.json',
  'debian-root-arm64': 'debian/root-arm64.json',
  'docker-compose': 'docker-compose/environment.yml',
  'etcd-tests': 'etcd-tests/go.mod',
  'guestbook-packages': '../../examples/compose/web/package.json',
  kubernetes: 'kubernetes/environment.yml',
  'sample-device-plugin': 'upstream/go.mod',
  'add-ons': 'add-ons/environment.yml',
  'docker-cli': 'docker-cli/environment.yml',
  grpcurl: 'grpcurl/environment.yml',
  'helm-3': 'helm-3/environment.yml',
  mdbook: 'mdbook/environment.yml',
  minio: 'minio/environment.yml',
  mongodb: 'mongodb/environment.yml',
  'node-arm64': 'node-arm64/package.json',
  redis: 'redis/environment.yml',
  runc: 'runc/environment.yml',
  tilt: 'tilt/environment.yml',
  upstream: 'upstream/go.mod',
  'python-grpc': '../../examples/grpc/requirements.txt',
  'python-kubernetes': 'python/requirements.txt',
  'java-fabric8': 'java/pom.xml',
  'package-tools': 'package-tools/package.json',
  'test-runners': 'node/package.json',
} as const;
export type Library = keyof typeof libraryManifests;

export type Tool = GoProgram | Library;
export const tools = [...Object.keys(goPackages), ...Object.keys(libraryManifests)] as readonly Tool[];

/** The tools that `make tools` installs and that CI uses. None of them needs a compiler. */
export const prebuiltTools: readonly Tool[] = [
  'buildah',
  'debian-booted',
  'docker-cli',
  'docker-compose',
  'grpcurl',
  'helm-3',
  'kubernetes',
  'minio',
  'package-tools',
  'python-grpc',
  'python-kubernetes',
  'test-runners',
];

export const isLibrary = (tool: Tool): tool is Library => tool in libraryManifests;

/** The absolute path of the source directory `tools/programs/`. */
export const toolSources = fileURLToPath(new URL('../../tools/programs/', import.meta.url));
export const programsDirectory = join(
  process.env['XDG_CACHE_HOME'] ?? join(homeDirectory(), '.cache'),
  'flotilla',
  'tools',
);

function sourcesOf(tool: Tool): readonly string[] {
  if (tool === 'cert-manager') return [libraryManifests[tool], 'cert-manager/main.go'];
  if (tool === 'etcd-tests') return [libraryManifests[tool], 'etcd-tests/robustness_test.go'];
  if (isLibrary(tool)) return [libraryManifests[tool]];
  const goPackage = goPackages[tool];
  const own = goPackage.startsWith('./')
    ? readdirSync(join(toolSources, goPackage)).filter((name) => name.endsWith('.go'))
    : [];
  return ['go.mod', 'go.sum', ...own.toSorted().map((name) => join(goPackage, name))];
}

/**
 * Returns the installed Python's version. It is part of a Python library's hash, because compiled extensions only load
 * in the version that they were installed for.
 */
const pythonVersion = (): string => spawnSync('python3', ['--version'], { encoding: 'utf8' }).stdout ?? '';

/**
 * Returns the content of /etc/os-release. It is part of the cache key of a Debian root file system, which is built with
 * the same release as this machine.
 */
const systemRelease = (): string => (existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '');

/**
 * Returns the path at which a tool is installed in the cache. The path does not exist until the tool has been built.
 */
export function programPath(tool: Tool): string {
  const hash = createHash('sha256');
  for (const name of sourcesOf(tool)) hash.update(`${name}\0`).update(readFileSync(join(toolSources, name)));
  if (tool.startsWith('python-')) hash.update(pythonVersion());
  if (tool.startsWith('debian-')) hash.update(systemRelease());
  return join(programsDirectory, `${tool}-${hash.digest('hex').slice(0, 16)}`);
}

/** Returns the path of a program that is built from Kubernetes' Go module, such as `e2e.test`, `kubectl` or `agnhost`. */
export const upstreamProgram = (name: string): string => join(programPath('upstream'), 'bin', name);

/** Returns the directory of the real Kubernetes: the build from its Go module if there is one, or else conda-forge's older release. */
export const kubernetesDirectory = (): string => programPath(skipWithout('upstream') ? 'kubernetes' : 'upstream');

/** Returns the path of `helm`, or of a program of {@link kubernetesDirectory}, such as `kubectl` or `kube-apiserver`. */
export const kubernetesProgram = (name: string): string =>
  join(name === 'helm' ? programPath('kubernetes') : kubernetesDirectory(), 'bin', name);

/** Returns the path of an add-on program: `coredns`, `traefik` or `prometheus`. */
export const addOnProgram = (name: string): string => join(programPath('add-ons'), 'bin', name);

export const skipsWithoutBuild = 'needs a Go or Java build: make test-long';

/**
 * Returns the value of tap's `skip` option for a test that needs `tool`. In CI, tests that need a Go or Java build are
 * skipped even if the tool is cached, so that CI behaves the same on every machine.
 */
export function skipWithout(tool: Tool): string | false {
  const isInstalled = existsSync(programPath(tool));
  if (prebuiltTools.includes(tool)) return !isInstalled && `${tool} is not installed: make tools`;
  const isWanted = process.env['CI'] !== 'true' || fullSizeOnly.skip === false;
  return !(isInstalled && isWanted) && skipsWithoutBuild;
}

/**
 * Returns the tools that the given test files need. It searches their source for calls of `skipWithout`, so those calls
 * must use a string literal. A support module that calls `skipWithout` itself may only ask for one of `prebuiltTools`.
 */
export function toolsNeededBy(files: readonly string[]): readonly Tool[] {
  const sources = files.map((file) => readFileSync(resolve(toolSources, '../..', file), 'utf8'));
  return tools.filter((tool) => sources.some((source) => source.includes(`skipWithout('${tool}')`)));
}
