/**
 * Merges Compose files into one model. Each YAML document is interpolated and parsed separately. It is then merged on
 * top of the files that it `include`s, its `extends` keys are resolved, and the result is merged on top of the
 * preceding documents.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, errorCodeOf, isRecord, errorMessageOf } from '@flotilla/base';
import type { Path } from '@flotilla/base/schema';
import { readTextFile } from '@flotilla/base/text-file';
import {
  type Document,
  type Node,
  type Position,
  invalidFileError,
  maxDepth,
  findNearestNode,
  parseDocuments,
  valueLength,
} from './document.ts';
import { readDotenv } from './dotenv.ts';
import { interpolateNode } from './interpolation.ts';
import { modelPath } from './scalars.ts';
import { type Model, type Service, composeFile, service as serviceShape } from './schema.ts';
import { type Reading, buildDictionary, mapValues, mergeValues } from './shapes.ts';

export type Environment = ReadonlyMap<string, string>;

export interface Loading extends Reading {
  /**
   * Returns the parsed YAML documents of a file, using a cache. `from` is the position that referenced the file, for
   * error messages.
   */
  readonly documentsOf: (file: string, from?: Position) => readonly Document[];
  /** The chain of files whose `include`s are currently being loaded. It is used to detect include cycles. */
  readonly including: readonly string[];
  /** An output list to which each interpolated document is appended, in merge order. */
  readonly roots: Node[];
  /** An output map that becomes `Project.includedContents`. */
  readonly includedContents: Map<string, string>;
}

export const fileMaxBytes = 4 << 20;
const maxServices = 1000;
/**
 * Loading a project may process only a limited number of YAML values. Each YAML document counts as this many additional
 * values.
 */
const documentCost = 200;

/**
 * Reads a text file of the project. `from` is the position that referenced the file, for error messages.
 * @throws OperatingError `COMPOSE_INVALID` if the file is missing, unreadable or too large
 */
export function readText(file: string, from?: Position): string {
  try {
    return readTextFile(file, fileMaxBytes);
  } catch (error) {
    if (errorCodeOf(error) === 'TEXT_INVALID') throw new OperatingError('COMPOSE_INVALID', errorMessageOf(error));
    const reason = error instanceof OperatingError ? error.message : `can't read ${file}: ${errorMessageOf(error)}`;
    const message = errorCodeOf(error) === 'ENOENT' ? `${file} does not exist` : reason;
    throw from ? invalidFileError(from, message) : new OperatingError('COMPOSE_INVALID', message, { cause: error });
  }
}

export function documentCache(stdin: string | undefined): Loading['documentsOf'] {
  const cache = new Map<string, readonly Document[]>();
  return (file, from) => {
    const documents = cache.get(file) ?? parseDocuments(file === '-' ? (stdin ?? '') : readText(file, from), file);
    cache.set(file, documents);
    return documents;
  };
}

/**
 * Returns `environment` extended with the variables from `files`, or from the directory's `.env` if no files are given.
 * Variables that are already set take precedence.
 */
export function withEnvFiles(
  environment: Environment,
  source: { files: readonly string[]; directory: string; from?: Position } & Pick<Reading, 'warn' | 'spend'>,
): Environment {
  const files = source.files.length > 0 ? source.files : [join(source.directory, '.env')].filter(existsSync);
  const values = new Map<string, string>();
  const variables = { lookup: (name: string) => environment.get(name), warn: source.warn };
  for (const file of files) {
    // Skip the path if it is a directory, because Python virtual environments are often named `.env`.
    if (existsSync(`${file}/.`)) continue;
    readDotenv({ file, text: readText(file, source.from), spend: source.spend }, values, variables);
  }
  return new Map([...values, ...environment]);
}

export function loadModel(files: readonly string[], loading: Loading, from?: Position): Model {
  let model: Model = {};
  for (const file of files) {
    if (from && loading.including.includes(file))
      throw invalidFileError(from, `include cycle: ${[...loading.including, file].join(' includes ')}`);
    for (const parsed of loading.documentsOf(file, from)) {
      const document = interpolated(parsed, loading);
      const own = readDocument(document, { ...loading, including: [...loading.including, file] });
      model = mergeValues(composeFile, without(model, document.resets), own);
    }
  }
  return withDirectoryDefaults(model, loading);
}

function interpolated({ root, resets }: Document, { environment, warn, spend, interpolates }: Loading): Document {
  spend(root, documentCost);
  return {
    root: interpolateNode(root, { lookup: (name) => environment.get(name), warn, spend, interpolates }),
    resets,
  };
}

function readDocument(document: Document, loading: Loading): Model {
  const { root, resets } = document;
  const { include = [], version, ...own } = composeFile.read(root, loading);
  if (version !== undefined) loading.warn(findNearestNode(root, ['version']), 'obsolete and ignored; remove it');
  const from = findNearestNode(root, ['include']);
  let included: Model = {};
  for (const { path: files, env_file: envFiles = [], project_directory: given } of include) {
    const directory = given ?? dirname(files[0] ?? '');
    const environment = withEnvFiles(loading.environment, { ...loading, files: envFiles, directory, from });
    if (!loading.interpolates && environment.size > loading.environment.size)
      loading.warn(from, `the env file of the project in ${directory} does not apply to the printed configuration`);
    const model = loadModel(files, { ...loading, directory, environment }, from);
    recordIncludedContents(model, { ...loading, environment });
    included = mergeValues(composeFile, included, model);
  }
  loading.roots.push(root);
  const model = mergeValues(composeFile, without(included, resets), own);
  if (Object.keys(model.services ?? {}).length > maxServices)
    throw invalidFileError(findNearestNode(root, ['services']), `there are more than ${maxServices} services`);
  const source = { ...document, serviceNamed: (name: string) => model.services?.[name] };
  return { ...model, services: mapValues(model.services, (one, name) => extended({ name, one, source }, loading, [])) };
}

function recordIncludedContents(model: Model, { environment, includedContents }: Loading): void {
  for (const section of ['secrets', 'configs'] as const) {
    for (const [name, { environment: variable = '' }] of Object.entries<{ environment?: string }>(
      model[section] ?? {},
    )) {
      const content = environment.get(variable);
      if (content !== undefined) includedContents.set(`${section}/${name}/${variable}`, content);
    }
  }
}

/** A Compose document in which `extends` can look up a base service by name. */
interface Source extends Document {
  readonly serviceNamed: (name: string) => Service | undefined;
}

/**
 * Resolves a service's `extends` key recursively, and returns the service merged on top of its base.
 * @param chain the services that extend this one, used to detect cycles
 */
function extended(
  { name, one, source }: { name: string; one: Service; source: Source },
  loading: Loading,
  chain: readonly string[],
): Service {
  const { extends: reference, ...own } = one;
  if (!reference) return one;
  const position = findNearestNode(source.root, ['services', name, 'extends']);
  const link = `${name} in ${source.root.file}`;
  if (chain.includes(link))
    throw invalidFileError(position, `circular reference: ${[...chain, link].join(' extends ')}`);
  if (chain.length > maxDepth) throw invalidFileError(position, 'nested too deeply');
  const baseSource = reference.file === undefined ? source : sourceOf(reference.file, position, loading);
  const base = baseSource.serviceNamed(reference.service);
  if (!base) throw invalidFileError(position, `no service "${reference.service}" in ${baseSource.root.file}`);
  const resets = source.resets
    .filter((path) => path[0] === 'services' && path[1] === name)
    .map((path) => path.slice(2));
  const whole = extended({ name: reference.service, one: base, source: baseSource }, loading, [...chain, link]);
  loading.spend(position, countValues(whole));
  return mergeValues(serviceShape, without(whole, resets), own);
}

function countValues(value: unknown): number {
  if (typeof value === 'string') return 1 + value.length / valueLength;
  const children: readonly unknown[] = typeof value === 'object' && value !== null ? Object.values(value) : [];
  return children.reduce<number>((sum, child) => sum + countValues(child), 1);
}

/**
 * Loads another file as a source for `extends`. Only the services that are actually extended are validated, and their
 * relative paths are resolved against that file's directory.
 */
function sourceOf(file: string, from: Position, loading: Loading): Source {
  const [parsed] = loading.documentsOf(file, from);
  if (!parsed) throw invalidFileError(from, `${file} is empty`);
  const document = interpolated(parsed, loading);
  function serviceNamed(name: string): Service | undefined {
    const node = findNearestNode(document.root, ['services', name]);
    return node.path.length === 2 ? serviceShape.read(node, { ...loading, directory: dirname(file) }) : undefined;
  }
  return { ...document, serviceNamed };
}

function without<T>(value: T, paths: readonly Path[]): T {
  if (!isRecord(value) || paths.length === 0) return value;
  const byKey = new Map<unknown, Path[]>(paths.map(([key]) => [key, []]));
  for (const [key, ...rest] of paths) byKey.get(key)?.push(rest);
  const entries = Object.entries(value).flatMap(([key, child]) => {
    const below = byKey.get(key) ?? [];
    return below.some((path) => path.length === 0) ? [] : [[key, without(child, below)] as const];
  });
  return buildDictionary(entries) as T;
}

/**
 * Applies the defaults that depend on the project directory: the build context, and the device path of bind volumes. An
 * included project uses its own directory.
 */
function withDirectoryDefaults(model: Model, reading: Reading): Model {
  return {
    ...model,
    services: mapValues(model.services, (one) =>
      one.build ? { ...one, build: { context: modelPath('.', reading), ...one.build } } : one,
    ),
    volumes: mapValues(model.volumes, (volume) => {
      const { o, device } = volume.driver_opts ?? {};
      if (volume.driver !== 'local' || o !== 'bind' || device === undefined) return volume;
      return { ...volume, driver_opts: { ...volume.driver_opts, device: modelPath(device, reading) } };
    }),
  };
}
