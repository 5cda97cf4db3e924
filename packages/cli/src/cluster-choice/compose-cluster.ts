/**
 * Chooses the cluster of a Compose project. The first of these applies: the cluster that a flag or `$KUBECONFIG` selects,
 * the local cluster that has the project, the cluster of this machine or directory, and the shared cluster. The code in
 * this file only reads.
 */
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { type StateDirectory, isLocalCluster, projectMarker } from '@flotilla/cluster';
import {
  type ComposeRecord,
  type OutsideProject,
  directoryFingerprint,
  isSharedCluster,
  listedClusters,
  readComposeRecords,
  readOutsideProjects,
  sharedCluster,
} from '@flotilla/local-cluster';
import {
  type ClusterChoice,
  type KubeconfigChoice,
  choiceOf,
  chooseMachine,
  flagsToName,
  hasClusterFlag,
  kubeconfigOfEnvironment,
  refuseIfMachineIsHidden,
  stateOfKubeconfig,
} from './choose-cluster.ts';
import { ownCommand } from './hints.ts';
import { type Namesake, isSameDirectory, matchComposeProject } from './match-compose-project.ts';
import { refuseConflict } from './project-conflicts.ts';
import { findStateBase, shellDirectory, statesIn } from './project.ts';

/** The facts that identify a Compose project. The name is undefined for a command that concerns all projects. */
export type ProjectIdentity = Partial<Pick<ComposeRecord, 'name' | 'directory'>>;

interface PlacedRecord extends ComposeRecord {
  readonly state: StateDirectory;
}

const readAllRecords = (): readonly PlacedRecord[] =>
  listedClusters().flatMap((state) => readComposeRecords(state).map((record) => ({ ...record, state })));

const isSameCluster = (one: StateDirectory, other: StateDirectory): boolean =>
  existsSync(one.root) && existsSync(other.root) && realpathSync(one.root) === realpathSync(other.root);

/**
 * Returns the flags that select the project's cluster, which may be stopped.
 * @throws OperatingError `PROJECT_CONFLICT` if it is unclear which cluster has the project's volumes
 * @throws OperatingError `MACHINE_HIDDEN` if this machine is a server or worker whose state the command cannot see
 */
export function chooseComposeCluster(given: KubeconfigChoice, project: ProjectIdentity): ClusterChoice {
  if (given.kubeconfig !== undefined || hasClusterFlag(given)) return given;
  const ofVariable = kubeconfigOfEnvironment(given.env);
  const exported = ofVariable === undefined ? undefined : stateOfKubeconfig(ofVariable);
  if (exported && !isLocalCluster(exported)) return given;
  const { name, directory = shellDirectory } = project;
  const bases = [shellDirectory, directory].flatMap((start) => findStateBase(start) ?? []);
  const wanted = { directory, fingerprint: directoryFingerprint(directory) };
  const own = bases.flatMap(statesIn);
  const namesakes = listNamesakes(name, own);
  const { certain, possible } = matchComposeProject(
    { ...wanted, hasFile: project.directory !== undefined, hasOwnCluster: bases.length > 0 },
    namesakes,
  );
  const outside = readOutsideProjects().filter((one) => one.name === name && isSameDirectory(one, wanted));
  if (exported) {
    // `flotilla up` suggests exporting the variable, so the variable does not show that the project is meant to move.
    const exact = certain.filter((one) => isSameDirectory(one, wanted));
    if ((exact.length > 0 ? exact : namesakes).some(({ state }) => isSameCluster(state, exported))) return given;
    const moved = [...certain, ...possible].filter(({ isGone }) => isGone);
    const held = exact.length > 0 ? exact : [...moved, ...outside];
    if (held.length === 0) return given;
    throw doubtError(`$KUBECONFIG names a cluster that does not have project ${name}`, held, [exported]);
  }
  const [first] = certain;
  if (first && certain.every(({ state }) => isSameCluster(state, first.state))) return choiceOf(first.state);
  if (first) throw doubtError(`several clusters have project ${name}`, certain, []);
  if (chooseMachine(given)) return given;
  if (own.length === 0) for (const base of [...bases, join(directory, projectMarker)]) refuseConflict(base);
  if (possible.length + outside.length > 0) {
    const problem = `it is unclear which cluster has the volumes of project ${name}`;
    throw doubtError(problem, [...possible, ...outside], own.length > 0 ? own : [sharedCluster()]);
  }
  if (bases[0] !== undefined) return { stateDir: bases[0] };
  refuseIfMachineIsHidden(given);
  return choiceOf(sharedCluster());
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

function doubtError(
  problem: string,
  records: readonly (PlacedRecord | OutsideProject)[],
  others: readonly StateDirectory[],
) {
  const empty = others.filter((other) => !records.some((one) => 'state' in one && isSameCluster(one.state, other)));
  const lines = [
    `${problem}. Nothing was changed. To choose, add one of these after the subcommand:`,
    ...records.map(
      (one) => `    ${'state' in one ? flagsToName(one.state) : one.flags}    # has it from ${one.directory}`,
    ),
    ...empty.map((state) => `    ${flagsToName(state)}    # starts with empty volumes`),
    `A cluster has a project until \`${ownCommand} compose down --volumes\` deletes its data there.`,
  ];
  return new OperatingError('PROJECT_CONFLICT', lines.join('\n'));
}

/**
 * Returns a warning for each way in which a project may get other data in a local cluster than the user expects. Once the
 * project is recorded there, it returns none.
 */
export function findVolumeSurprises(project: ComposeRecord, target: StateDirectory): readonly string[] {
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
      ? `another cluster (${flagsToName(other.state)}) has a volume ${volume}, and clusters do not share volumes`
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
