/** The session of a command that works on a cluster: the project, a client, and the wait for services. */
import { type ApiClient, type ApiClientOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import {
  OperatingError,
  type TaskGroup,
  createTaskGroup,
  errorCodeOf,
  isLoopbackAddress,
  systemClock,
  unlessAborted,
} from '@flotilla/base';
import { waitForControllers } from '@flotilla/cluster/objects';
import { enableCompose, toObjectName } from '@flotilla/compose';
import {
  type FollowedState,
  type Goal,
  type Project,
  type Site,
  oneOffNameOf,
  projectNamespace,
  readState,
  storedProject,
  assessServiceProgress,
  requireService,
} from '@flotilla/compose/project';
import type { Interrupts } from '../terminal/pod-wait.ts';
import { blankControlCharacters } from '../terminal/text-table.ts';
import type { CommandWaits } from '../terminal/waits.ts';
import { type Invocation, loadInvokedProject } from './load.ts';

export interface ClusterInvocation extends Invocation, Pick<Interrupts, 'forwardSignals'> {
  /** Whether the command only acts on what is in the cluster, so that the project's name is enough. Default: it needs the file. */
  readonly worksByName?: boolean;
  /** @throws OperatingError if no cluster is up */
  readonly kubeconfig: () => string;
  /** On a machine of `init` or `join`: the name of its node. */
  readonly node: string | undefined;
  readonly waits?: CommandWaits | undefined;
}

export interface Session extends Invocation, Site, Pick<Interrupts, 'forwardSignals'> {
  readonly project: Project;
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  /** Whether it is a cluster of `flotilla up`, whose nodes see this machine's files. */
  readonly isLocal: boolean;
  readonly node: ClusterInvocation['node'];
  readonly waits?: ClusterInvocation['waits'];
  /** Whether the nodes have the images that are built here. */
  readonly sharesImages: boolean;
  /** Lives as long as the command, also after Ctrl-C. */
  readonly group: TaskGroup;
}

export async function withSession<T>(invocation: ClusterInvocation, use: (session: Session) => Promise<T>): Promise<T> {
  const source = await findProject(invocation);
  const access = await loadKubeconfig(invocation.kubeconfig());
  const api = createApiClient({ ...access, transport: 'rest', fieldManager: 'flotilla-compose' });
  const group = createTaskGroup();
  const host = new URL(access.server).hostname.replace(/^\[|\]$/g, '');
  const isLocal = invocation.node === undefined && (host === 'localhost' || isLoopbackAddress(host));
  const sharesImages = isLocal || invocation.node !== undefined;
  try {
    const project = typeof source === 'string' ? await readStoredProject(api, source, invocation) : source;
    return await use({
      ...invocation,
      project,
      access,
      api,
      namespace: projectNamespace(project),
      isLocal,
      sharesImages,
      group,
    });
  } finally {
    await group.close();
    api.close();
  }
}

/**
 * Returns the project, or only its name. As in Docker Compose, `-p` without `-f` means the project in the cluster, whatever file
 * lies in the current directory, and `COMPOSE_PROJECT_NAME` stands in for a file that is missing.
 */
async function findProject(invocation: ClusterInvocation): Promise<Project | string> {
  const { projectName, file } = invocation.projectFlags;
  const takesName = invocation.worksByName === true && file === undefined;
  if (takesName && projectName) return projectName;
  try {
    const project = await loadInvokedProject(invocation);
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

/** Enables the add-on, and waits for it as long as there is progress. */
export function enableAddon(context: Pick<Session, 'api' | 'signal' | 'waits'>): Promise<void> {
  const missing = 'the compose add-on has not started: see `flotilla status`';
  return waitForControllers({ ...context, clock: systemClock }, missing, (signal) =>
    enableCompose(context.api, signal, systemClock, Infinity),
  );
}

/** @param name of a service, or the key of a one-off container */
export function reportService({ report }: Invocation, name: string, text: string): void {
  const container = oneOffNameOf(name);
  report(` ${container === undefined ? `Service ${name}` : `Container ${container}`}  ${blankControlCharacters(text)}`);
}

interface WaitOptions {
  readonly followed: FollowedState;
  readonly signal?: AbortSignal;
  /** A service in the phase `Failed` is only reported. */
  readonly toleratesExits?: boolean;
}

/**
 * Reports the services' progress until all have reached their goals.
 * @throws OperatingError `COMPOSE_FAILED` as soon as one has failed, or when `signal` is aborted
 */
export async function awaitServices(
  session: Session,
  goals: ReadonlyMap<string, Goal>,
  { followed, signal = session.signal, toleratesExits }: WaitOptions,
): Promise<void> {
  const pending = new Map(goals);
  const reported = new Map<string, string>();
  const settled = followed.until((state) => {
    for (const [name, goal] of pending) {
      const { outcome, text } = assessServiceProgress(state, name, goal);
      if (text !== (reported.get(name) ?? '')) reportService(session, name, text);
      reported.set(name, text);
      const isTolerated = toleratesExits && state.get(name)?.object.status?.phase === 'Failed';
      if (outcome === 'done' || (outcome === 'failed' && isTolerated)) pending.delete(name);
      else if (outcome === 'failed')
        throw new OperatingError('COMPOSE_FAILED', `service ${name} failed; \`compose logs ${name}\` shows its output`);
    }
    return signal.aborted || pending.size === 0;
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
