/**
 * Translates a Compose project into the Kubernetes objects that represent it. It reads the files that the project
 * references, but writes nothing to disk or to the cluster.
 */
import type { KubeObject } from '@flotilla/api';
import { findSpecProblems } from '../../plan/problems.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import { invalidFileError, messageAt } from '../loader/document.ts';
import { type Project, inDependencyOrder, withoutUnusedResources } from '../loader/project.ts';
import { mapValues } from '../loader/shapes.ts';
import { findBuildLimits } from './build.ts';
import type { Context, External, ProjectNetwork, SharedVolume } from './context.ts';
import { ignoredKeys } from './honored.ts';
import { applyUserNamespaceMode, withKeptIds } from './keep-id.ts';
import { pinnedServices } from './pinning.ts';
import { translateService } from './service.ts';
import { withInheritedVolumes } from './storage.ts';

export interface Translation {
  /**
   * The StackServices, keyed by their service names in the Compose file, and ordered so that each comes after its
   * dependencies.
   */
  readonly services: ReadonlyMap<string, StackService>;
  /** The PersistentVolumeClaims, Secrets and ConfigMaps that the services use. */
  readonly objects: readonly KubeObject[];
  readonly externals: readonly External[];
  readonly sharedVolumes: readonly SharedVolume[];
  /** The networks that the services use. A network with fixed addresses in several subnets appears once per subnet. */
  readonly networks: readonly ProjectNetwork[];
  /** The source directories of bind mounts that do not exist yet and must be created. */
  readonly directories: readonly string[];
  /** One warning, with file and line, for each Compose key that is ignored or only partially supported. */
  readonly warnings: readonly string[];
}

/** Returns only the warnings about the `build` sections of the project's services. */
export function buildWarnings(project: Project): readonly string[] {
  const ignored = ignoredKeys({ services: mapValues(project.services, ({ build }) => ({ build })) });
  return [
    ...ignored.map((path) => messageAt(project.positionOf(path), 'ignored: not supported')),
    ...Object.keys(project.services).flatMap((name) =>
      findBuildLimits(project, name).map(([key, text]) =>
        messageAt(project.positionOf(['services', name, 'build', key]), text),
      ),
    ),
  ];
}

/**
 * Translates a loaded Compose project into StackServices and their supporting objects.
 * @throws OperatingError `COMPOSE_INVALID` if the project has an invalid setting, or an unsupported one that is unsafe
 *   to ignore
 */
export function translate(given: Project, { sharesFiles, node }: Pick<Context, 'sharesFiles' | 'node'>): Translation {
  const objects = new Map<string, KubeObject>();
  const externals: External[] = [];
  const directories: string[] = [];
  const warnings = new Set<string>();
  const sharedVolumes = new Map<string, SharedVolume>();
  const usedNetworks = new Map<string, ProjectNetwork>();
  const warn: Context['warn'] = (path, message) => void warnings.add(messageAt(given.positionOf(path), message));
  const uid = sharesFiles ? process.getuid?.() : undefined;
  const user = uid ? `${uid}:${process.getgid?.()}` : undefined;
  const project = withInheritedVolumes(applyUserNamespaceMode(withKeptIds(given, uid), user));
  const context: Context = {
    project,
    isLocal: sharesFiles && node === undefined,
    sharesFiles,
    warn,
    addVolume: (volume) => void sharedVolumes.set(volume.claim, volume),
    addNetwork: (network) => void usedNetworks.set(`${network.ownName} ${network.subnet}`, network),
    addObject: (object) => void objects.set(`${object.kind}/${object.metadata.name}`, object),
    addExternal: (external) => void externals.push(external),
    addDirectory: (path) => void directories.push(path),
  };
  const { services, networks, volumes, secrets, configs } = withoutUnusedResources(project);
  for (const path of ignoredKeys({ services, networks, volumes, secrets, configs }))
    context.warn(path, 'ignored: not supported');
  for (const warning of buildWarnings(project)) warnings.add(warning);

  const pinned = node === undefined ? undefined : pinnedServices(project);
  const translated = inDependencyOrder(project).map(([name, service]) => {
    const position = project.positionOf(['services', name]);
    if (!service.image && !service.build)
      throw invalidFileError(position, 'needs an image or a build: providers are not supported');
    const own = pinned?.has(name) ? { ...context, sharesFiles: true, node } : context;
    // The JSON round trip removes `undefined` properties, so that the spec can later be compared with the one stored in
    // the cluster.
    const object = JSON.parse(JSON.stringify(translateService(name, service, own))) as StackService;
    const problems = findSpecProblems(object.spec);
    if (problems.length > 0) throw invalidFileError(position, problems.join('; '));
    return [name, object] as const;
  });
  return {
    services: new Map(translated),
    objects: [...objects.values()],
    externals,
    sharedVolumes: [...sharedVolumes.values()],
    networks: [...usedNetworks.values()],
    directories,
    warnings: [...warnings],
  };
}
