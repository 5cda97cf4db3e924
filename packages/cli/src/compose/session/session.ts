/**
 * Opens the session of a compose command that works on a cluster, with the loaded project and an API client. Also waits
 * for services and reports their progress.
 */
import type { ApiClient, ApiClientOptions } from '@flotilla/api-client';
import { OperatingError, type TaskGroup, blankControlCharacters, createTaskGroup, errorCodeOf, isLoopbackAddress, shellWord, systemClock, unlessAborted } from '@flotilla/base';
import { waitForControllers } from '@flotilla/cluster/objects';
import { enableCompose, toObjectName } from '@flotilla/compose';
import {
  type FollowedState,
  type Goal,
  type Project,
  type Site,
  listOptionalFailures,
  oneOffNameOf,
  projectNamespace,
  readState,
  storedProject,
  assessDependencies,
  assessServiceProgress,
  requireService,
} from '@flotilla/compose/project';
import { chooseNode } from '../../cluster-choice/choose-cluster.ts';
import type { Interrupts } from '../../terminal/pod-wait.ts';
import type { CommandWaits } from '../../terminal/waits.ts';
import { restrictAccess } from './read-only-cluster.ts';
import { type Invocation, loadInvokedProject } from './load.ts';
import { type ClusterRequest, type ProjectCluster, withProjectCluster } from './project-cluster.ts';

export interface ClusterInvocation extends Invocation, Pick<Interrupts, 'forwardSignals'> {
  /**
   * True if the command only acts on services that exist in the cluster, so that the project's name can replace the
   * compose file. Default: false.
   */
  readonly worksByName?: boolean;
  readonly clusterRequest: ClusterRequest;
  readonly waits?: CommandWaits | undefined;
}

export interface Session
  extends Invocation, Site, Pick<ProjectCluster, 'isStandIn'>, Pick<Interrupts, 'forwardSignals'> {
  readonly project: Project;
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  /** True for a local cluster of `flotilla up`, whose nodes can access this machine's files. */
  readonly isLocal: boolean;
  /** The name of this machine's node, if the machine was set up with `flotilla init` or `join`. */
  readonly node: string | undefined;
  readonly choice: ProjectCluster['choice'];
  readonly waits?: ClusterInvocation['waits'];
  /** True if images that are built on this machine are available to the cluster's nodes without a registry. */
  readonly sharesImages: boolean;
  /** The task group for background work such as watches. It stays open until the command ends, even after Ctrl-C. */
  readonly group: TaskGroup;
}

export async function withSession<T>(invocation: ClusterInvocation, use: (session: Session) => Promise<T>): Promise<T> {
  const source = await findProject(invocation);
  return withProjectCluster(invocation.clusterRequest, source, async (cluster) => {
    const node = chooseNode(cluster.choice);
    const host = new URL(cluster.access.server).hostname.replace(/^\[|\]$/g, '');
    const isLocal = node === undefined && (host === 'localhost' || isLoopbackAddress(host));
    const sharesImages = isLocal || node !== undefined;
    const project = typeof source === 'string' ? await readStoredProject(cluster.api, source, invocation) : source;
    const [namespace, group] = [projectNamespace(project), createTaskGroup()];
    const { command, isDryRun } = invocation.clusterRequest;
    const access = isDryRun ? restrictAccess(cluster.access, command) : cluster.access;
    try {
      return await use({ ...invocation, ...cluster, access, project, namespace, node, isLocal, sharesImages, group });
    } finally {
      await group.close();
    }
  });
}

/**
 * Returns the project loaded from its compose file, or only the project's name if it is to be read from the cluster. As
 * in Docker Compose, `-p` without `-f` selects the project in the cluster and ignores any compose file in the current
 * directory, and `COMPOSE_PROJECT_NAME` is used if no compose file is found.
 */
async function findProject(invocation: ClusterInvocation): Promise<Project | string> {
  const { projectName, file } = invocation.projectFlags;
  const takesName = invocation.worksByName === true && file === undefined;
  if (takesName && projectName) return projectName;
  try {
    const project = await loadInvokedProject(invocation, { startsServices: !invocation.worksByName });
    for (const name of invocation.services) requireService(project, name);
    return project;
  } catch (error) {
    const name = invocation.env['COMPOSE_PROJECT_NAME'];
    if (takesName && name && errorCodeOf(error) === 'COMPOSE_NOT_FOUND') return name;
    throw error;
  }
}

async function readStoredProject(
  api: ApiClient,
  name: string,
  { services, env, report }: Invocation,
): Promise<Project> {
  const state = await readState({ api, namespace: toObjectName(name) });
  for (const service of services) if (!state.has(service)) report(`warning: project ${name} has no service ${service}`);
  const environment = new Map(Object.entries(env).filter((one): one is [string, string] => one[1] !== undefined));
  return storedProject(state, { name, environment, mentioned: services });
}

/**
 * Enables the compose add-on and waits until it has started. The wait fails only if the cluster stops making progress.
 */
export function enableAddon(context: Pick<Session, 'api' | 'signal' | 'waits'>): Promise<void> {
  const missing = 'the compose add-on has not started: see `flotilla status`';
  return waitForControllers({ ...context, clock: systemClock }, missing, (signal) =>
    enableCompose(context.api, signal, systemClock, Infinity),
  );
}

/**
 * Prints a progress line about a service or a one-off container.
 * @param name the name of a service, or the key of a one-off container
 */
export function reportService({ report }: Invocation, name: string, text: string): void {
  const container = oneOffNameOf(name);
  report(` ${container === undefined ? `Service ${name}` : `Container ${container}`}  ${blankControlCharacters(text)}`);
}

interface WaitOptions {
  readonly followed: FollowedState;
  readonly signal?: AbortSignal;
  /** If true, a service that has started and then failed is reported but does not make the wait fail. */
  readonly toleratesExits?: boolean;
}

/**
 * Waits until every service has reached its goal, such as started or healthy, and prints the services' progress.
 * @throws OperatingError `COMPOSE_FAILED` as soon as a service fails, or when `signal` is aborted
 */
export async function awaitServices(
  session: Session,
  goals: ReadonlyMap<string, Goal>,
  { followed, signal = session.signal, toleratesExits }: WaitOptions,
): Promise<void> {
  const pending = new Map(goals);
  const reported = new Map<string, string>();
  const settled = followed.until((state) => {
    if (signal.aborted) return true;
    for (const [name, goal] of pending) {
      const { outcome, text, isBlocked } =
        assessDependencies(state, name, goals) ?? assessServiceProgress(state, name, goal);
      if (text !== (reported.get(name) ?? '')) reportService(session, name, text);
      reported.set(name, text);
      if (isBlocked) throw new OperatingError('COMPOSE_FAILED', `service ${name} could not start`);
      if (outcome === 'done')
        for (const why of listOptionalFailures(state, goal))
          session.report(`warning: service ${name}: optional ${blankControlCharacters(why)}`);
      const isTolerated = toleratesExits && state.get(name)?.object.status?.phase === 'Failed';
      if (outcome === 'done' || (outcome === 'failed' && isTolerated)) pending.delete(name);
      else if (outcome === 'failed')
        throw new OperatingError(
          'COMPOSE_FAILED',
          `service ${name} failed; \`compose logs ${shellWord(name)}\` shows its output`,
        );
    }
    return pending.size === 0;
  });
  const describe = (name: string): string => `${name} (${blankControlCharacters(reported.get(name) || 'not started')})`;
  const hide = session.waits?.show(
    () => `these services are not ready: ${[...pending.keys()].map(describe).join(', ')}`,
  );
  await unlessAborted(settled, signal)
    .catch((error: unknown) => {
      if (!signal.aborted) throw error;
    })
    .finally(hide);
  if (pending.size > 0)
    throw new OperatingError('COMPOSE_FAILED', `timed out waiting for ${[...pending.keys()].join(', ')}`);
}
