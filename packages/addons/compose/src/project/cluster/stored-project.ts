/**
 * Records project information in annotations on StackServices during `up`, and reads it back, so that later commands
 * can work with just the project name and no Compose file.
 */
import { type Annotation, type KubeObject, type StringMap, pods, serviceLabel } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { stackServices } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import type { Service } from '../loader/schema.ts';
import { buildDictionary } from '../loader/shapes.ts';
import { projectLabel } from '../translation/context.ts';
import { recordFileSources } from './edited-files.ts';
import { type ProjectState, buildProjectState } from './project-state.ts';

/** The original project name, which may differ from the name of the project's namespace. */
const projectAnnotation = 'compose.flotilla.dev/project-name' satisfies Annotation<{
  on: 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
/** The comma-separated paths of the project's Compose files. */
const filesAnnotation = 'compose.flotilla.dev/config-files' satisfies Annotation<{
  on: 'StackService';
  value: 'list';
  writer: 'tenant';
  isPublic: false;
}>;
/** The comma-separated names of the service's dependencies that have `restart: true`. */
const restartsWithAnnotation = 'compose.flotilla.dev/restarts-with' satisfies Annotation<{
  on: 'StackService';
  value: 'list';
  writer: 'tenant';
  isPublic: false;
}>;
/** The comma-separated entries of the service's `expose`. */
const exposeAnnotation = 'compose.flotilla.dev/expose' satisfies Annotation<{
  on: 'StackService';
  value: 'list';
  writer: 'tenant';
  isPublic: false;
}>;

/** Returns the ports of a service's `expose`, such as `80/tcp`. */
export function listExposedPorts({ metadata }: KubeObject): readonly string[] {
  return (
    metadata.annotations?.[exposeAnnotation]?.split(',').map((port) => (port.includes('/') ? port : `${port}/tcp`)) ??
    []
  );
}

/** Returns the annotations of a service's StackService that later commands read instead of the Compose file. */
export function projectRecord(project: Project, service: string): StringMap {
  const { name, files, services } = project;
  const restartsWith = Object.entries(services[service]?.depends_on ?? {}).flatMap(([other, { restart }]) =>
    restart ? other : [],
  );
  const exposed = services[service]?.expose?.join();
  return {
    ...(exposed && { [exposeAnnotation]: exposed }),
    ...recordFileSources(project, service),
    [projectAnnotation]: name,
    [filesAnnotation]: files.join(),
    ...(restartsWith.length > 0 && { [restartsWithAnnotation]: restartsWith.join() }),
  };
}

interface StoredProjectOptions {
  readonly name: string;
  readonly environment: ReadonlyMap<string, string>;
  /**
   * Service names from the command line, which are treated as valid even if the cluster has no such service. Without
   * the Compose file, a typo cannot be distinguished from a service that was already removed.
   */
  readonly mentioned: readonly string[];
}

/**
 * Reconstructs a minimal `Project` from the StackServices in a cluster. It has only service names and dependencies, so
 * it must not be passed to `translate`.
 */
export function storedProject(state: ProjectState, { name, environment, mentioned }: StoredProjectOptions): Project {
  const names = new Map([...state].map(([key, { object }]) => [object.metadata.name, key]));
  const stored = [...state].flatMap(([key, { object }]): (readonly [string, Service])[] => {
    const { metadata, spec } = object;
    const restartsWith = metadata.annotations?.[restartsWithAnnotation]?.split(',') ?? [];
    const dependencies = (spec.dependsOn ?? [])
      .flatMap(({ service }) => names.get(service) ?? [])
      .map((other) => [other, { restart: restartsWith.includes(other) }] as const);
    return spec.oneOff ? [] : [[key, { depends_on: buildDictionary(dependencies) }]];
  });
  const none = buildDictionary<never>([]);
  return {
    name,
    directory: '',
    files: [],
    environment,
    services: buildDictionary([...mentioned.map((key): readonly [string, Service] => [key, {}]), ...stored]),
    disabledServices: none,
    networks: none,
    volumes: none,
    secrets: none,
    configs: none,
    models: none,
    extensions: none,
    positionOf: (path) => ({ file: `project ${name}`, line: 0, path }),
  };
}

export interface ListedProject {
  readonly name: string;
  /** The paths of the project's Compose files. */
  readonly files: readonly string[];
  readonly state: ProjectState;
}

/** Returns all Compose projects that have services in the cluster, across all namespaces, sorted by name. */
export async function listProjects(api: ApiClient): Promise<readonly ListedProject[]> {
  const [services, replicas] = await Promise.all([
    // Treat NotFound as an empty list, because the StackService resource does not exist until the add-on is enabled.
    unlessNotFound(api.resource(stackServices).list({ labelSelector: projectLabel })),
    api.resource(pods).list({ labelSelector: serviceLabel }),
  ]);
  const all = services?.items ?? [];
  const projects = [...new Set(all.map(({ metadata }) => metadata.namespace ?? ''))].map((namespace) => {
    const isOwn = ({ metadata }: KubeObject): boolean => metadata.namespace === namespace;
    const own = all.filter(isOwn);
    const recorded = (annotation: string) => own.flatMap(({ metadata }) => metadata.annotations?.[annotation] ?? []);
    return {
      name: recorded(projectAnnotation)[0] ?? namespace,
      files: [...new Set(recorded(filesAnnotation).flatMap((list) => list.split(',')))],
      state: buildProjectState(own, replicas.items.filter(isOwn)),
    };
  });
  return projects.sort((a, b) => a.name.localeCompare(b.name));
}
