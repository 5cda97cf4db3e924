/** Connects a compose command to its project's cluster, and starts the shared cluster if the command needs it. */
import { existsSync, realpathSync } from 'node:fs';
import { type ApiClient, type ApiClientOptions, createRestClient, loadKubeconfig } from '@flotilla/api-client';
import { OperatingError, shellWord } from '@flotilla/base';
import { readRunning } from '@flotilla/cluster';
import { type Project, withoutUnusedResources } from '@flotilla/compose/project';
import { type ComposeRecord, readComposeRecords, sharedCluster, sharedClusterName } from '@flotilla/local-cluster';
import {
  type ClusterChoice,
  type KubeconfigChoice,
  chooseKubeconfig,
  hasClusterFlag,
} from '../../cluster-choice/choose-cluster.ts';
import { chooseComposeCluster } from '../../cluster-choice/compose-cluster.ts';
import { ownCommand } from '../../cluster-choice/hints.ts';
import { namesSharedCluster } from '../../cluster-choice/project.ts';
import { startSharedCluster } from '../../local-cluster/start-shared.ts';
import { waitUntilStarted } from '../../local-cluster/concurrent-commands.ts';
import type { ProgramContext } from '../../terminal/context.ts';
import { toReadOnlyClient } from '@flotilla/compose/commands/session/read-only-cluster';
import { recordCluster, releaseCluster } from './cluster-records.ts';

/** The subcommands that can create containers or volumes. No other command starts the shared cluster. */
const creatingCommands = new Set(['up', 'create', 'run', 'watch', 'scale']);
/** The subcommands that succeed for a project that no cluster has, as in a script that begins with `compose down`. */
const clusterlessCommands = new Set([
  'down',
  'rm',
  'volumes',
  'stop',
  'kill',
  'pause',
  'unpause',
  'ps',
  'ls',
  'logs',
  'images',
  'top',
]);

export interface ClusterRequest extends Pick<ProgramContext, 'signal' | 'waits'> {
  /** The name of the subcommand, such as `up`. */
  readonly command: string;
  readonly flags: KubeconfigChoice & { readonly volumes?: boolean };
  readonly isDryRun?: boolean;
  readonly report: (line: string) => void;
}

export interface ProjectCluster {
  /** The flags that select the cluster. */
  readonly choice: ClusterChoice;
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  readonly api: ApiClient;
  /** True if an empty API server stands in for the shared cluster, which is not running. */
  readonly isStandIn?: boolean;
}

/**
 * Calls `use` with a connection to the project's cluster.
 * @param project the project, only its name, or undefined for a command that concerns all projects
 * @throws OperatingError `NOT_UP` if the cluster is stopped, and the errors of `chooseComposeCluster`
 */
export async function withProjectCluster<T>(
  request: ClusterRequest,
  project: Project | string | undefined,
  use: (cluster: ProjectCluster) => Promise<T>,
): Promise<T> {
  const { command, flags, isDryRun } = request;
  const record = typeof project === 'object' ? toRecord(project) : undefined;
  const name = typeof project === 'object' ? project.name : project;
  const choice = { ...flags, ...chooseComposeCluster(flags, record ?? (name === undefined ? {} : { name })) };
  if (namesSharedCluster(choice) && flags.kubeconfig === undefined && !(await reachSharedCluster(request, name))) {
    // An empty API server makes the command print what it prints for any project without containers.
    return use({
      choice,
      access: { server: 'http://localhost:0' },
      api: (await import('./stand-in.ts')).createStandIn(),
      isStandIn: true,
    });
  }
  const kubeconfig = chooseKubeconfig(choice);
  const access = await loadKubeconfig(kubeconfig);
  // The record comes first, so that an interrupted command leaves no volume without one.
  if (record && !isDryRun && creatingCommands.has(command))
    for (const warning of recordCluster(record, kubeconfig)) request.report(`warning: ${warning}`);
  const api = createRestClient({ ...access, fieldManager: 'flotilla-compose' });
  try {
    if (isDryRun) return await use({ choice, access, api: toReadOnlyClient(api) });
    const result = await use({ choice, access, api });
    if (name !== undefined && command === 'down')
      await releaseCluster(name, { api, kubeconfig, deletesVolumes: flags.volumes === true });
    return result;
  } finally {
    api.close();
  }
}

function toRecord(project: Project): ComposeRecord {
  const { name, directory, volumes } = withoutUnusedResources(project);
  return {
    name,
    directory: existsSync(directory) ? realpathSync(directory) : directory,
    volumes: Object.values(volumes).flatMap((volume) => volume.name ?? []),
  };
}

/** Returns true once the shared cluster runs, or false if it is stopped and has nothing that concerns the command. */
async function reachSharedCluster(request: ClusterRequest, project: string | undefined): Promise<boolean> {
  const { command, flags, report } = request;
  const state = sharedCluster();
  const hasProject = (): boolean => readComposeRecords(state).some(({ name }) => name === (project ?? name));
  if (creatingCommands.has(command) && !request.isDryRun) {
    const hasStarted = await startSharedCluster(request);
    const stop = `\`${ownCommand} down ${shellWord(sharedClusterName)}\` stops it`;
    if (hasStarted || command === 'up' || !hasProject())
      report(`${hasStarted ? 'Started' : 'Using'} the cluster that your Compose projects share; ${stop}.`);
    return true;
  }
  await waitUntilStarted(state, request);
  if (readRunning(state.running)) return true;
  if (hasProject() || hasClusterFlag(flags)) {
    const remedy = `\`${ownCommand} compose up\` or \`${ownCommand} up --name ${shellWord(sharedClusterName)} --detach\` starts it`;
    throw new OperatingError('NOT_UP', `the shared cluster is not up: ${remedy}`);
  }
  if (creatingCommands.has(command)) {
    report('The shared cluster would be started. This dry run assumes that it is empty.');
    return false;
  }
  if (clusterlessCommands.has(command)) return false;
  throw new OperatingError('NOT_UP', `project ${project} has no containers: \`${ownCommand} compose up\` creates them`);
}
