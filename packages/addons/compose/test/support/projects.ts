/**
 * This test fixture writes Compose projects to temporary directories and loads them. In results, the project directory
 * appears as `/home/shop` and the user's home directory as `/home`.
 */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { canonicalForm, loadProject, translate, withoutUnusedResources } from '@flotilla/compose/project';
import type { LoadOptions } from '../../dist/project/loader/load.js';
import { describeFailure } from './results.ts';

export interface Setup {
  /**
   * The contents of additional files, keyed by their path relative to the project directory. Files whose names end in
   * `.sh` are made executable.
   */
  readonly tree?: Readonly<Record<string, string | Buffer>>;
  readonly env?: LoadOptions['env'];
  /** The working directory, relative to the project directory. */
  readonly cwd?: string;
  readonly flags?: Omit<LoadOptions, 'cwd' | 'env' | 'warn'>;
}

type Fields = Readonly<Record<string, unknown>>;
type Config = Fields & { readonly services: Readonly<Record<string, Fields>> };

const root = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-compose-')));
process.once('exit', () => rmSync(root, { recursive: true, force: true }));
const homes = new RegExp(`${root.replaceAll(/\W/g, '\\$&')}/\\d+`, 'g');
let projectCount = 0;

/** Returns a JSON copy of the value in which the temporary directory's path is replaced by `/home`. */
export function withFixedPaths<T>(value: T): T {
  return JSON.parse(JSON.stringify(value).replace(homes, '/home')) as T;
}

const shorten = (message: string): string => withFixedPaths(message).replaceAll('/home/shop/', '');

/** Returns the text of a compose file whose only service is `web`, with the image `i` and the given keys. */
export const web = (keys = ''): string => `services: {web: {image: i, ${keys}}}`;

/**
 * Writes a project's files to a new temporary directory, and returns the options for loading the project.
 * @param text the content of `compose.yaml`, or undefined to create no such file
 */
function writeProject(text: string | undefined, { tree, env, cwd = '.', flags }: Setup): Omit<LoadOptions, 'warn'> {
  const home = join(root, String(projectCount++));
  const directory = join(home, 'shop');
  mkdirSync(join(directory, cwd), { recursive: true });
  for (const [path, content] of Object.entries({ ...(text !== undefined && { 'compose.yaml': text }), ...tree })) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), content, { mode: path.endsWith('.sh') ? 0o755 : 0o644 });
  }
  return { cwd: join(directory, cwd), env: { HOME: home, ...env }, ...flags };
}

export function load(text: string | undefined, setup: Setup = {}) {
  const warnings: string[] = [];
  const project = loadProject({ ...writeProject(text, setup), warn: (line) => warnings.push(shorten(line)) });
  return { project, warnings };
}

/** Loads a project and returns the output of `compose config` as an object. */
export function printConfig(text: string | undefined, setup: Setup = {}): Config {
  return withFixedPaths(canonicalForm(withoutUnusedResources(load(text, setup).project))) as Config;
}

/**
 * Returns the `compose config` output for the service `web`, without the keys that have the same value for a plain
 * `web()` service.
 */
export function printWeb(text: string | undefined, setup: Setup = {}): Fields {
  const usual: Fields = { image: 'i', command: null, entrypoint: null, networks: { default: null } };
  const keys = Object.entries(printConfig(text, setup).services['web'] ?? {});
  return Object.fromEntries(keys.filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(usual[key])));
}

/**
 * Runs `action` and returns the result of `describeFailure`, with paths made relative to the project directory and
 * without the error code if it is `COMPOSE_INVALID`.
 */
export function describeRefusal(action: () => unknown): string {
  return shorten(describeFailure(action)).replace(/^COMPOSE_INVALID /, '');
}

export const loadingError = (text: string | undefined, setup: Setup = {}): string =>
  describeRefusal(() => load(text, setup));

/**
 * The options for translating a Compose project for each of three kinds of cluster: a local cluster, a remote cluster,
 * and a multi-machine cluster in which this machine is a node.
 */
export const clusters = {
  local: { sharesFiles: true },
  remote: { sharesFiles: false },
  machines: { sharesFiles: false, node: 'here' },
} as const;

export interface TranslationSetup extends Setup {
  /** The kind of cluster to translate the project for. Default: `local`. */
  readonly cluster?: keyof typeof clusters;
}

/**
 * Loads and translates a compose file. In the result, `spec` and `task` belong to the service `web`, and the warnings
 * have no file and line prefix.
 */
export function translateFile(text: string, { cluster = 'local', ...setup }: TranslationSetup = {}) {
  const { services, warnings, ...rest } = translate(load(text, setup).project, clusters[cluster]);
  const spec = services.get('web')?.spec;
  return withFixedPaths({
    ...rest,
    services: Object.fromEntries(services),
    spec,
    task: spec?.task,
    warnings: warnings.map((line) => shorten(line).replace(/^compose\.yaml:\d+: /, '')),
  });
}
