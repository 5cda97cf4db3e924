/**
 * The programs and client libraries of other languages that tests need. All Go programs are built from the one module in this folder,
 * so that what they share is compiled once. Programs and libraries are kept in the user's cache directory, outside of the clone, under
 * a name that has a hash of their sources: another clone finds them there, and a change of their sources leads to new ones.
 *
 * A test whose program is missing is skipped. `make tools` builds and installs them all, and `make test-long` begins with that.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Program → its Go package. Those that start with `./` are ours and lie beside this file; `envtest` is a test suite. */
export const goPackages = {
  apimachinery: './apimachinery',
  kubectl: './kubectl',
  'controller-runtime': './controller',
  envtest: './envtest',
  'apiextensions-apiserver': 'k8s.io/apiextensions-apiserver',
  helm: 'helm.sh/helm/v4/cmd/helm',
  etcd: 'go.etcd.io/etcd/server/v3',
} as const;
export type GoProgram = keyof typeof goPackages;

/** Library → the file beside this one that names its version. With all that it needs it is a folder. */
export const libraryManifests = {
  'python-kubernetes': 'python/requirements.txt',
  'java-fabric8': 'java/pom.xml',
  'test-runners': 'node/package.json',
} as const;
export type Library = keyof typeof libraryManifests;

export type Tool = GoProgram | Library;
export const tools = [...Object.keys(goPackages), ...Object.keys(libraryManifests)] as readonly Tool[];

/** Only a benchmark needs etcd 3.7. Tests take the machine's etcd. */
export const toolsOfTests = tools.filter((tool) => tool !== 'etcd');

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

/** The path of the program or the library, once it is built. */
export function programPath(tool: Tool): string {
  const hash = createHash('sha256');
  for (const name of sourcesOf(tool)) hash.update(`${name}\0`).update(readFileSync(join(toolSources, name)));
  if (tool === 'python-kubernetes') hash.update(pythonVersion());
  return join(programsDirectory, `${tool}-${hash.digest('hex').slice(0, 16)}`);
}

/** For the `skip` of a test: why it can't run without the tool, or false. In continuous integration nothing is skipped. */
export function skipWithout(tool: Tool): string | false {
  if (process.env['CI'] === 'true' || existsSync(programPath(tool))) return false;
  return `${tool} is not built: make tools`;
}
