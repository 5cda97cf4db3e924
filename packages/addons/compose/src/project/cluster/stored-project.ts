/** The record that `up` leaves of a project, so that commands can work by the project's name alone. */
import { type KubeObject, type StringMap, pods } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { serviceLabel } from '../../stack-service/names.ts';
import { type StackService, stackServices } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import type { Service } from '../loader/schema.ts';
import { buildDictionary } from '../loader/shapes.ts';
import { projectLabel } from '../translation/context.ts';
import { type ProjectState, buildProjectState } from './project-state.ts';

/** On a StackService: the name of its project, which its namespace may not show. */
const projectAnnotation = 'compose.flotilla.dev/project-name';
/** On a StackService: the paths of its compose files, with commas. */
const filesAnnotation = 'compose.flotilla.dev/config-files';
/** On a StackService: its dependencies with `restart: true`, with commas. */
const restartsWithAnnotation = 'compose.flotilla.dev/restarts-with';

/** Returns the annotations for the StackService of one service. */
export function projectRecord({ name, files, services }: Project, service: string): StringMap {
  const restartsWith = Object.entries(services[service]?.depends_on ?? {}).flatMap(([other, { restart }]) =>
    restart ? other : [],
  );
  return {
    [projectAnnotation]: name,
    [filesAnnotation]: files.join(),
    ...(restartsWith.length > 0 && { [restartsWithAnnotation]: restartsWith.join() }),
  };
}

/** False for a service whose spec an earlier version has translated. */
export function hasProjectRecord({ metadata }: StackService): boolean {
  return metadata.annotations?.[projectAnnotation] !== undefined;
}

interface StoredProjectOptions {
  readonly name: string;
  readonly environment: ReadonlyMap<string, string>;
  /** Names that count as services although the cluster does not have them: without the file, nobody can tell a typo from a removed service. */
  readonly mentioned: readonly string[];
}

/** Returns a project that has the services of a cluster, with their dependencies and nothing else. It can't be translated. */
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
  /** Empty if an earlier version has started all its services. */
  readonly files: readonly string[];
  readonly state: ProjectState;
}

/** Returns the projects that have services in any namespace, ordered by name. */
export async function listProjects(api: ApiClient): Promise<readonly ListedProject[]> {
  const [services, replicas] = await Promise.all([
    // Until the add-on is enabled there is no such kind.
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
