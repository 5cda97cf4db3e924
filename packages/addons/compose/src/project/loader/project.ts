/** Defines `Project`, a fully loaded Compose project, and the functions with which commands query and filter it. */
import { statSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { readFileBytes } from '@flotilla/base/text-file';
import type { Path } from '@flotilla/base/schema';
import { type Position, invalidFileError } from './document.ts';
import { escapeDollars } from './interpolation.ts';
import { type Model, type Service, composeFile } from './schema.ts';
import { type Dictionary, type Format, buildDictionary, mapValues, printValue } from './shapes.ts';

export const resourceKinds = ['networks', 'volumes', 'secrets', 'configs', 'models'] as const;
export type ResourceKind = (typeof resourceKinds)[number];

export interface Project extends Required<Pick<Model, 'name' | 'services' | ResourceKind>> {
  readonly directory: string;
  /**
   * The paths of the project's Compose files, whether specified or found by default. Empty for a project that was
   * reconstructed from a cluster.
   */
  readonly files: readonly string[];
  /** The variables for interpolation: those from `.env`, overridden by the shell's environment. */
  readonly environment: ReadonlyMap<string, string>;
  /** The secrets and configs that included projects take from their own variables, keyed by `SECTION/NAME/VARIABLE`. */
  readonly includedContents?: ReadonlyMap<string, string>;
  /** The services that no active profile enables, or that were not selected. */
  readonly disabledServices: Dictionary<Service>;
  /** The Compose file's top-level extension fields, whose keys start with `x-`. */
  readonly extensions: Dictionary<unknown>;
  /**
   * Returns the file and line at which a key was last set. If the key is not set anywhere, returns the position of its
   * closest ancestor.
   */
  readonly positionOf: (path: Path) => Position;
}

/**
 * Returns the name of the image that a service runs. A service with only `build` gets Docker Compose's default name,
 * `<project>-<service>`.
 */
export const resolveServiceImage = (project: Project, name: string): string =>
  project.services[name]?.image || `${project.name}-${name}`.toLowerCase();

/**
 * Returns the enabled service with the given name.
 * @throws OperatingError `COMPOSE_NO_SERVICE` if the project has no such enabled service
 */
export function requireService(project: Project, name: string): Service {
  const service = project.services[name];
  if (service) return service;
  const known = Object.keys({ ...project.services, ...project.disabledServices }).join(', ');
  throw new OperatingError('COMPOSE_NO_SERVICE', `no such service: ${name} (the project has ${known || 'none'})`);
}

/**
 * Returns the project with only the named services enabled, plus their dependencies if `options.dependencies` is set.
 * If `names` is empty, the project is returned unchanged.
 */
export function selectServices(
  project: Project,
  names: readonly string[],
  options: { dependencies: boolean },
): Project {
  if (names.length === 0) return project;
  const selected = new Set(names);
  for (const name of selected) {
    const dependencies = Object.keys(requireService(project, name).depends_on ?? {});
    if (options.dependencies) for (const other of dependencies) if (other in project.services) selected.add(other);
  }
  const all = Object.entries({ ...project.services, ...project.disabledServices });
  const only = <T>(values: Dictionary<T> = {}) =>
    buildDictionary(Object.entries(values).filter(([name]) => selected.has(name)));
  return {
    ...project,
    services: mapValues(only(project.services), (service) => ({ ...service, depends_on: only(service.depends_on) })),
    disabledServices: buildDictionary(all.filter(([name]) => !selected.has(name))),
  };
}

/** Returns the names of the top-level resources that a service uses. */
export function resourcesUsedBy(service: Service): Readonly<Record<ResourceKind, readonly string[]>> {
  return {
    networks: Object.keys(service.networks ?? {}),
    volumes: (service.volumes ?? []).flatMap(({ type, source }) => (type === 'volume' && source ? [source] : [])),
    secrets: [...(service.secrets ?? []), ...(service.build?.secrets ?? [])].map(({ source }) => source),
    configs: (service.configs ?? []).map(({ source }) => source),
    models: Object.keys(service.models ?? {}),
  };
}

export function withoutUnusedResources(project: Project): Project {
  const used = Object.values(project.services).map(resourcesUsedBy);
  const kept = resourceKinds.map((kind) => {
    const names = new Set(used.flatMap((one) => one[kind]));
    return [kind, buildDictionary(Object.entries<unknown>(project[kind]).filter(([name]) => names.has(name)))] as const;
  });
  return { ...project, ...Object.fromEntries(kept) };
}

/**
 * Returns the project in the form that `docker compose config` prints. Each `$` is escaped as `$$`, so that the output
 * can be loaded again. A project that was loaded without interpolation needs the format `template`, which escapes
 * nothing.
 */
export function canonicalForm(project: Project, format: Format = 'json'): unknown {
  const document = { ...(printValue<Model>(composeFile, project, format) as object), ...project.extensions };
  return format === 'template' ? document : JSON.parse(escapeDollars(JSON.stringify(document)));
}

/** Returns the project's services, ordered so that each comes after its dependencies. */
export function inDependencyOrder(project: Project): readonly (readonly [name: string, service: Service])[] {
  const ordered = new Map<string, Service>();
  function visit(name: string): void {
    const service = project.services[name];
    if (!service || ordered.has(name)) return;
    Object.keys(service.depends_on ?? {}).forEach(visit);
    ordered.set(name, service);
  }
  Object.keys(project.services).forEach(visit);
  return [...ordered];
}

/**
 * Returns the content of a top-level secret or config, from its file, its environment variable or its inline `content`.
 * @throws OperatingError `COMPOSE_INVALID` if the file or the variable does not exist
 */
export function readSecretOrConfig(project: Project, section: 'secrets' | 'configs', name: string): Buffer {
  const { file, environment, content }: Project['configs'][string] = project[section][name] ?? {};
  const fail = (message: string) => invalidFileError(project.positionOf([section, name]), message);
  if (file !== undefined) {
    if (statSync(file, { throwIfNoEntry: false })?.isFile()) return readFileBytes(file);
    throw fail(`${file} is not a file`);
  }
  const included = project.includedContents?.get(`${section}/${name}/${environment}`);
  const text = environment === undefined ? content : (included ?? project.environment.get(environment));
  if (text !== undefined) return Buffer.from(text);
  throw fail(environment === undefined ? 'needs a file or a variable' : `the variable ${environment} is not set`);
}

export function withServices(project: Project, change: (service: Service, name: string) => Service): Project {
  return { ...project, services: mapValues(project.services, change) };
}
