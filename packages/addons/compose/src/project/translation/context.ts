/**
 * Defines the context shared by all parts of the translation from a Compose project to Kubernetes objects, and builds
 * the metadata of those objects.
 */
import { type KubeObject, type Label, type StringMap, labelProblems } from '@flotilla/api';
import { toObjectName } from '../../stack-service/names.ts';
import type { Project } from '../loader/project.ts';

/** The label on every object that `flotilla compose up` writes. Its value is the project's namespace. */
export const projectLabel = 'compose.flotilla.dev/project' satisfies Label<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

export const projectNamespace = (project: Project): string => toObjectName(project.name);

/**
 * A volume, secret or config that the Compose file declares `external`, and that must therefore already exist in the
 * cluster.
 */
export interface External {
  readonly kind: 'PersistentVolumeClaim' | 'Secret' | 'ConfigMap';
  readonly name: string;
  /** The volume's Docker name. Set only if `kind` is PersistentVolumeClaim. */
  readonly volume?: string;
}

/** A volume that has an explicit `name` or is `external`, and so may already exist in another project. */
export interface SharedVolume {
  /** The volume's Docker name, which is the same across projects. */
  readonly name: string;
  /** The name of the volume's PersistentVolumeClaim in the project's namespace. */
  readonly claim: string;
  readonly isExternal: boolean;
}

/** A Docker network to which at least one of the project's services is attached. */
export interface ProjectNetwork {
  /** The network's Docker name, which other projects use to join it. */
  readonly name: string;
  /** The name by which the project's StackServices refer to the network. */
  readonly ownName: string;
  /**
   * How the network got its name. `default` means that the Compose file sets no name, so the network is not meant to be
   * shared with other projects.
   */
  readonly naming: 'default' | 'named' | 'external';
  readonly isInternal: boolean;
  readonly wantsIpv6: boolean;
  /**
   * The CIDR of the subnet that contains a service's fixed address. For an external network, whose subnet is unknown,
   * it is the address itself as a /32.
   */
  readonly subnet?: string | undefined;
}

export interface Context {
  readonly project: Project;
  /** True if the target is a local cluster started by `flotilla up`. */
  readonly isLocal: boolean;
  /** True if the nodes that run the service can access this machine's file system. */
  readonly sharesFiles: boolean;
  /** The name of this machine's node. Set if the service must run on this machine in a multi-machine cluster. */
  readonly node?: string | undefined;
  /** Records a warning that the Compose key at `path` is ignored or behaves differently than in Docker. */
  readonly warn: (path: readonly string[], message: string) => undefined;
  readonly addObject: (object: KubeObject) => void;
  readonly addExternal: (external: External) => void;
  readonly addVolume: (volume: SharedVolume) => void;
  /** Records a network that the project uses. It is called once for each service that is attached to the network. */
  readonly addNetwork: (network: ProjectNetwork) => void;
  /** Records a bind mount's source directory that must be created on this machine. */
  readonly addDirectory: (path: string) => void;
}

export function projectObjectMetadata(
  project: Project,
  name: string,
  annotations: StringMap = {},
): KubeObject['metadata'] {
  const namespace = projectNamespace(project);
  const labels = { [projectLabel]: namespace };
  return { name, namespace, labels, ...(Object.keys(annotations).length > 0 && { annotations }) };
}

/**
 * Converts Docker labels to Kubernetes annotations. Annotation keys have stricter rules, so labels with invalid keys
 * are dropped with a warning.
 */
export function labelsToAnnotations(
  labels: StringMap | undefined,
  path: readonly string[],
  { warn }: Pick<Context, 'warn'>,
): StringMap {
  return Object.fromEntries(
    Object.entries(labels ?? {}).filter(([key]) => {
      const isValid = labelProblems('annotations', { [key]: '' }) === undefined;
      if (!isValid) warn([...path, key], 'ignored: not a valid name for an annotation');
      return isValid;
    }),
  );
}
