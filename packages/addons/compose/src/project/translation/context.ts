/** The context that the parts of the translation share, and the metadata of their objects. */
import { type KubeObject, type StringMap, labelProblems } from '@flotilla/api';
import { toObjectName } from '../../stack-service/names.ts';
import type { Project } from '../loader/project.ts';

/** On all objects that `flotilla compose up` writes: the project's namespace. */
export const projectLabel = 'compose.flotilla.dev/project';

export const projectNamespace = (project: Project): string => toObjectName(project.name);

/** An `external` volume, secret or config, which must exist. */
export interface External {
  readonly kind: 'PersistentVolumeClaim' | 'Secret' | 'ConfigMap';
  readonly name: string;
  /** For a claim: the volume's name in Docker. */
  readonly volume?: string;
}

/** A volume with a `name` or `external`, which another project may have already. */
export interface SharedVolume {
  /** Its name in Docker. */
  readonly name: string;
  /** The name of its claim in the project's namespace. */
  readonly claim: string;
  readonly isExternal: boolean;
}

/** A network that the project's services are on. */
export interface ProjectNetwork {
  /** Its name in Docker, by which other projects join it. */
  readonly name: string;
  /** Its name in the project's StackServices. */
  readonly ownName: string;
  /** `default`: the file gives it no name, so it is not meant to be shared. */
  readonly naming: 'default' | 'named' | 'external';
  readonly isInternal: boolean;
  readonly wantsIpv6: boolean;
  /** The CIDR of a service's fixed address. For an external network it is that address alone. */
  readonly subnet?: string | undefined;
}

export interface Context {
  readonly project: Project;
  /** Whether the cluster is one of `flotilla up`. */
  readonly isLocal: boolean;
  /** Whether the service's nodes see this machine's files. */
  readonly sharesFiles: boolean;
  /** This machine's node, for a service that must run there although the cluster has other machines. */
  readonly node?: string | undefined;
  /** Reports that a key has no effect, or not its usual one. */
  readonly warn: (path: readonly string[], message: string) => undefined;
  readonly addObject: (object: KubeObject) => void;
  readonly addExternal: (external: External) => void;
  readonly addVolume: (volume: SharedVolume) => void;
  /** Called for each service on the network. */
  readonly addNetwork: (network: ProjectNetwork) => void;
  /** Asks for a directory on this machine. */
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

/** Docker's labels become annotations, whose keys have stricter rules. */
export function labelsToAnnotations(
  labels: StringMap | undefined,
  path: readonly string[],
  { warn }: Context,
): StringMap {
  return Object.fromEntries(
    Object.entries(labels ?? {}).filter(([key]) => {
      const isValid = labelProblems('annotations', { [key]: '' }) === undefined;
      if (!isValid) warn([...path, key], 'ignored: not a valid name for an annotation');
      return isValid;
    }),
  );
}
