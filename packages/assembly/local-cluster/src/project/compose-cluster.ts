/**
 * Decides which cluster a Compose project uses if no flag selects one. The first of these applies: the cluster of
 * `$KUBECONFIG`, the local cluster that has the project, the cluster of this machine or directory, and the shared
 * cluster. The code in this file only reads.
 */
import { existsSync, realpathSync } from 'node:fs';
import type { StateDirectory } from '@flotilla/cluster';
import { type ComposeRecord, readComposeRecords } from '../state/compose-records.ts';
import { directoryFingerprint } from '../state/project-records.ts';
import { isSharedCluster, sharedCluster } from '../state/shared-cluster.ts';
import { type OutsideProject, readOutsideProjects } from '../user/outside-projects.ts';
import { type Namesake, type WantedProject, isSameDirectory, matchComposeProject } from './match-compose-project.ts';
import { listedClusters } from './project-clusters.ts';

export interface ComposeFacts extends Omit<WantedProject, 'fingerprint'> {
  /** The project's name. It is undefined for a command that concerns all projects. */
  readonly name: string | undefined;
  /** The clusters of the working directory, and those of the Compose file's directory. */
  readonly own: readonly StateDirectory[];
  /** The local cluster that `$KUBECONFIG` names. */
  readonly exported: StateDirectory | undefined;
  /** True if `flotilla init` or `join` has set this machine up. */
  readonly isMachine: boolean;
}

interface PlacedRecord extends ComposeRecord {
  readonly state: StateDirectory;
}

/** The user must choose, because a wrong guess would start the project with empty volumes. */
export interface ComposeDoubt {
  readonly type: 'not-in-exported' | 'in-several' | 'unclear';
  /** The records of the clusters that have the project, or may have it. */
  readonly holders: readonly (PlacedRecord | OutsideProject)[];
  /** The other clusters that the user may mean. */
  readonly empty: readonly StateDirectory[];
}

export type ComposeCluster =
  | { readonly type: 'exported' | 'machine' | 'directory' | 'shared' }
  | { readonly type: 'recorded'; readonly state: StateDirectory }
  | ComposeDoubt;

const readAllRecords = (): readonly PlacedRecord[] =>
  listedClusters().flatMap((state) => readComposeRecords(state).map((record) => ({ ...record, state })));

const isSameCluster = (one: StateDirectory, other: StateDirectory): boolean =>
  existsSync(one.root) && existsSync(other.root) && realpathSync(one.root) === realpathSync(other.root);

export function findComposeCluster(facts: ComposeFacts): ComposeCluster {
  const { name, own, exported } = facts;
  const wanted = { ...facts, fingerprint: directoryFingerprint(facts.directory) };
  const namesakes = listNamesakes(name, own);
  const { certain, possible } = matchComposeProject(wanted, namesakes);
  const outside = readOutsideProjects().filter((one) => one.name === name && isSameDirectory(one, wanted));
  if (exported) {
    // `flotilla up` suggests exporting the variable, so the variable does not show that the project is meant to move.
    const exact = certain.filter((one) => isSameDirectory(one, wanted));
    if ((exact.length > 0 ? exact : namesakes).some(({ state }) => isSameCluster(state, exported)))
      return { type: 'exported' };
    const moved = [...certain, ...possible].filter(({ isGone }) => isGone);
    const held = exact.length > 0 ? exact : [...moved, ...outside];
    return held.length === 0 ? { type: 'exported' } : doubt('not-in-exported', held, [exported]);
  }
  const [first] = certain;
  if (first && certain.every(({ state }) => isSameCluster(state, first.state)))
    return { type: 'recorded', state: first.state };
  if (first) return doubt('in-several', certain, []);
  if (facts.isMachine) return { type: 'machine' };
  if (possible.length + outside.length > 0)
    return doubt('unclear', [...possible, ...outside], own.length > 0 ? own : [sharedCluster()]);
  return { type: facts.hasOwnCluster ? 'directory' : 'shared' };
}

function listNamesakes(name: string | undefined, own: readonly StateDirectory[]): readonly (PlacedRecord & Namesake)[] {
  const classify = (state: StateDirectory): Namesake['cluster'] => {
    if (isSharedCluster(state)) return 'shared';
    return own.some((one) => isSameCluster(one, state)) ? 'own' : 'other';
  };
  return readAllRecords()
    .filter((record) => record.name === name)
    .map((record) => ({ ...record, cluster: classify(record.state), isGone: !existsSync(record.directory) }));
}

function doubt(
  type: ComposeDoubt['type'],
  holders: ComposeDoubt['holders'],
  others: readonly StateDirectory[],
): ComposeDoubt {
  const empty = others.filter((other) => !holders.some((one) => 'state' in one && isSameCluster(one.state, other)));
  return { type, holders, empty };
}

/**
 * Returns a warning for each way in which a project may get other data in a local cluster than the user expects. Once the
 * project is recorded there, it returns none.
 */
export function findVolumeSurprises(
  project: ComposeRecord,
  target: StateDirectory,
  describeCluster: (state: StateDirectory) => string,
): readonly string[] {
  const all = readAllRecords();
  const here = all.filter(({ state }) => isSameCluster(state, target));
  const wanted = { ...project, fingerprint: directoryFingerprint(project.directory) };
  const namesakes = here.filter(({ name }) => name === project.name);
  const former = here.find((one) => one.directory !== project.directory && isSameDirectory(one, wanted));
  const rival = namesakes.find(({ directory }) => existsSync(directory));
  const warnings = project.volumes.flatMap((volume) => {
    const hasVolume = ({ volumes }: ComposeRecord): boolean => volumes.includes(volume);
    const other = here.some(hasVolume) ? undefined : all.find(hasVolume);
    return other
      ? `another cluster (${describeCluster(other.state)}) has a volume ${volume}, and clusters do not share volumes`
      : [];
  });
  if (former && namesakes.length === 0)
    warnings.push(
      `this directory was project ${former.name} at ${former.directory}: to use its volumes, put \`name: ${former.name}\` into the compose file`,
    );
  if (rival && !namesakes.some((one) => isSameDirectory(one, wanted)))
    warnings.push(
      `${rival.directory} is also project ${project.name}, so both use the same services and volumes: -p NAME separates them`,
    );
  return warnings;
}
