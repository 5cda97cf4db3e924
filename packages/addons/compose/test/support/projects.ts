/** Loads projects from temporary directories. In results, the project's directory is `/home/shop`, and the user's home is `/home`. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { canonicalForm, loadProject, translate, withoutUnusedResources } from '@flotilla/compose/project';
import type { LoadOptions } from '../../dist/project/loader/load.js';
import { describeFailure } from './results.ts';

export interface Setup {
  /** Path below the project's directory → content. A file whose name ends in `.sh` is executable. */
  readonly tree?: Readonly<Record<string, string | Buffer>>;
  readonly env?: LoadOptions['env'];
  /** The working directory, relative to the project's. */
  readonly cwd?: string;
  readonly flags?: Omit<LoadOptions, 'cwd' | 'env' | 'warn'>;
}

type Fields = Readonly<Record<string, unknown>>;
type Config = Fields & { readonly services: Readonly<Record<string, Fields>> };

const root = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-compose-')));
process.once('exit', () => rmSync(root, { recursive: true, force: true }));
const homes = new RegExp(`${root.replaceAll(/\W/g, '\\$&')}/\\d+`, 'g');
let projectCount = 0;

/** Returns the value as JSON, with `/home` in place of the temporary directory. */
export function withFixedPaths<T>(value: T): T {
  return JSON.parse(JSON.stringify(value).replace(homes, '/home')) as T;
}

const shorten = (message: string): string => withFixedPaths(message).replaceAll('/home/shop/', '');

/** Returns a file whose only service is `web`, with the image `i` and these keys. */
export const web = (keys = ''): string => `services: {web: {image: i, ${keys}}}`;

/** @param text that of `compose.yaml`; undefined if there is no such file */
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

/** Returns what `compose config` prints. */
export function printConfig(text: string | undefined, setup: Setup = {}): Config {
  return withFixedPaths(canonicalForm(withoutUnusedResources(load(text, setup).project))) as Config;
}

/** Returns what `compose config` prints for the service `web`, less what it prints for `web()`. */
export function printWeb(text: string | undefined, setup: Setup = {}): Fields {
  const usual: Fields = { image: 'i', command: null, entrypoint: null, networks: { default: null } };
  const keys = Object.entries(printConfig(text, setup).services['web'] ?? {});
  return Object.fromEntries(keys.filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(usual[key])));
}

/** Returns the message of the error `COMPOSE_INVALID`, with paths relative to the project, or else what `describeFailure` returns. */
export function describeRefusal(action: () => unknown): string {
  return shorten(describeFailure(action)).replace(/^COMPOSE_INVALID /, '');
}

export const loadingError = (text: string | undefined, setup: Setup = {}): string =>
  describeRefusal(() => load(text, setup));

/** The three kinds of clusters that a project is translated for. */
export const clusters = {
  local: { sharesFiles: true },
  remote: { sharesFiles: false },
  machines: { sharesFiles: false, node: 'here' },
} as const;

export interface TranslationSetup extends Setup {
  /** Default: `local`. */
  readonly cluster?: keyof typeof clusters;
}

/** The warnings lack their file and line. `spec` and `task` are those of the service `web`. */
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
