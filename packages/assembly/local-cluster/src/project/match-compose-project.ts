/**
 * Decides which local cluster has the containers and volumes of a Compose project. Within a cluster, a project is
 * identified by its name, as in Docker. Several clusters can have unrelated projects of one name, so the directory
 * decides between clusters.
 */
import type { ComposeRecord } from '../state/compose-records.ts';

/** A cluster's record of a project that has the wanted name. */
export interface Namesake extends Pick<ComposeRecord, 'directory' | 'fingerprint'> {
  /** `own` is a cluster of the directory in which the command runs, or of the Compose file's directory. */
  readonly cluster: 'own' | 'shared' | 'other';
  /** True if the recorded directory no longer exists. */
  readonly isGone: boolean;
}

export interface WantedProject extends Pick<ComposeRecord, 'directory' | 'fingerprint'> {
  /** False if the user gave only a name. `directory` is then the working directory, which may be unrelated. */
  readonly hasFile: boolean;
  readonly hasOwnCluster: boolean;
}

/**
 * Returns the records that belong to the project, or else those that may belong to it. If both lists are empty, no
 * cluster has the project.
 */
export function matchComposeProject<T extends Namesake>(
  wanted: WantedProject,
  namesakes: readonly T[],
): { readonly certain: readonly T[]; readonly possible: readonly T[] } {
  const inCluster = (kind: Namesake['cluster']) => namesakes.filter(({ cluster }) => cluster === kind);
  const mayBeMeant = ({ isGone }: Namesake): boolean => isGone || !wanted.hasFile;
  const [own, shared] = [inCluster('own'), inCluster('shared')];
  const exact = namesakes.filter((one) => isSameDirectory(one, wanted));
  if (exact.length > 0) return { certain: exact, possible: [] };
  if (own.length > 0) return { certain: own, possible: [] };
  // `flotilla up` has already settled whether this directory adopts the cluster of another one.
  if (wanted.hasOwnCluster) return { certain: [], possible: shared.filter(mayBeMeant) };
  const others = inCluster('other').filter(mayBeMeant);
  return others.length > 0 ? { certain: [], possible: [...others, ...shared] } : { certain: shared, possible: [] };
}

export function isSameDirectory(
  one: Pick<ComposeRecord, 'directory' | 'fingerprint'>,
  other: Pick<ComposeRecord, 'directory' | 'fingerprint'>,
): boolean {
  return one.directory === other.directory || (one.fingerprint !== undefined && one.fingerprint === other.fingerprint);
}
