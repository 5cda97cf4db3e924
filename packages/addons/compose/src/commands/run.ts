/**
 * Implements `flotilla compose run`. The one-off container is a separate StackService, so the controller manages it
 * like any other service. Unless the container is detached, its program does not start until this command has attached,
 * so no output is lost.
 */
import { randomBytes } from 'node:crypto';
import { homedir } from 'node:os';
import { type Pod, readStartError } from '@flotilla/api';
import {
  OperatingError,
  blankControlCharacters,
  errorCodeOf,
  errorMessageOf,
  markHandled,
  shellWord,
  sleep,
  systemClock,
  unlessAborted,
} from '@flotilla/base';
import type { StackService } from '../index.ts';
import { type FollowedState, followState } from '../project/cluster/project-state.ts';
import { type Project, selectServices, withServices } from '../project/loader/project.ts';
import { type ServiceOverrides, oneOffKey, overrideService, toOneOff } from '../project/translation/one-off.ts';
import { applyProject } from '../project/cluster/apply.ts';
import { assessServiceProgress } from '../project/cluster/progress.ts';
import { attachedAnonymousClaims, removeVolumes } from '../project/cluster/volumes.ts';
import { findProtectedClaims } from '../project/translation/keep-id.ts';
import { removeServices } from '../project/cluster/lifecycle.ts';
import { translate } from '../project/translation/translate.ts';
import { type Images, ensureImages } from './images/build.ts';
import { pinPushedImages } from './images/pushed-images.ts';
import { withoutProgress } from './session/load.ts';
import { forwardSignals } from './container/attach.ts';
import { killedCode } from './container/runs.ts';
import { settleOrphans } from './down.ts';
import { runInPod, runDockerCommand, runningPods, wantsTerminal } from './container/exec.ts';
import { checkLocalPorts, withBindablePorts, withPortsReleased } from './session/local-machine.ts';
import { fetchServiceImages } from './images/service-images.ts';
import { reportPorts } from './ports.ts';
import { awaitsRemoval } from './session/selection.ts';
import { type Session, awaitServices, enableAddon, reportService } from './session/session.ts';
import { start } from './up.ts';

/** The flags of `compose run`. A `--no-x` flag sets the field `x` to false. */
export interface RunFlags extends ServiceOverrides {
  readonly detach?: boolean;
  readonly rm?: boolean;
  readonly tty?: boolean;
  /** True if a flag asks for a terminal explicitly. */
  readonly requiresTty?: boolean;
  readonly interactive?: boolean;
  readonly name?: string;
  readonly deps?: boolean;
  readonly build?: boolean;
  readonly quietBuild?: boolean;
  readonly quiet?: boolean;
  readonly pull?: string;
  readonly useAliases?: boolean;
  readonly removeOrphans?: boolean;
}

/** A one-off container whose StackService has been created in the cluster. */
interface OneOff {
  readonly name: string;
  readonly key: string;
  readonly written: StackService;
  readonly followed: FollowedState;
  /** The service's `post_start` hook, which this command runs for an attached container. */
  readonly postStart: readonly string[] | undefined;
}

/**
 * Runs `compose run`, and returns the container's exit code. With `--detach`, it returns 0 once the container has
 * started.
 */
export async function run(loud: Session, flags: RunFlags, images: Images): Promise<number> {
  if (flags.requiresTty && flags.interactive !== false && !flags.detach && !process.stdin.isTTY)
    throw new OperatingError(
      'INVALID_OPTIONS',
      'a terminal was requested, but stdin is not a terminal: add -T to pipe input',
    );
  const session = flags.quiet ? { ...loud, report: withoutProgress(loud.report) } : loud;
  const quietBuild = flags.quietBuild ?? flags.quiet ?? session.projectFlags.progress === 'quiet';
  const oneOff = await create(session, { ...flags, quietBuild }, images);
  const current = () => new Map([...oneOff.followed.current()].filter(([key]) => key === oneOff.key));
  let pod: Pod;
  try {
    pod = await awaitContainer(session, oneOff);
    await reportPorts(session, current());
    session.signal.throwIfAborted();
  } catch (error) {
    // After a failure or Ctrl-C at this point, the container can safely be removed, because its program has not started
    // yet. The exception is a detached container after Ctrl-C, whose program may already be running.
    if (!(flags.detach && session.signal.aborted)) await discard(session, oneOff);
    throw error;
  }
  const { reason, message = '' } = pod.status?.containerStatuses?.[0]?.state?.terminated ?? {};
  if (reason === 'StartError') {
    await discard(session, oneOff);
    const { isMissing, isAboutShell } = readStartError(message);
    const lacksShell = !flags.detach && isAboutShell;
    const advice = lacksShell ? '; with containerd, `run` needs /bin/sh in the image, or --detach' : '';
    session.report(`flotilla: the container could not start: ${blankControlCharacters(message)}${advice}`);
    return isMissing ? 127 : 126;
  }
  if (flags.detach) {
    session.print(oneOff.name);
    return 0;
  }
  const code = await withPortsReleased(session, { current }, () => attach(session, { ...oneOff, pod }, flags));
  if (flags.rm) await removeQuietly(session, oneOff);
  return code;
}

/**
 * Builds missing images, starts the service's dependencies, and creates the one-off container's StackService. The
 * controller delays the container until the dependencies are ready.
 */
async function create(session: Session, flags: RunFlags, images: Images): Promise<OneOff> {
  const { report, env } = session;
  const [service = ''] = session.services;
  const name = flags.name ?? `${session.project.name}-${service}-run-${randomBytes(6).toString('hex')}`;
  if (!/^[a-zA-Z0-9][-\w.]{0,199}$/.test(name))
    throw new OperatingError(
      'INVALID_OPTIONS',
      `a container's name may contain only letters, digits, -, _ and ., not ${name}`,
    );
  const key = oneOffKey(name);
  const project = withPullPolicy(
    selectServices(session.project, [service], { dependencies: flags.deps !== false }),
    flags,
  );
  const warn = (message: string): void => report(`warning: ${message}`);
  const changed = overrideService(project, service, flags, {
    directory: process.cwd(),
    home: env['HOME'] ?? homedir(),
    warn,
  });
  const uid = session.isLocal ? process.getuid?.() : undefined;
  const protectedClaims = findProtectedClaims(changed, { original: project, name: service, uid, warn });
  const fitted = session.isLocal ? await withBindablePorts(changed, warn) : changed;
  const translation = translate(fitted, { sharesFiles: session.isLocal, node: session.node });
  translation.warnings.forEach(warn);
  const options = {
    name,
    tty: wantsTerminal(flags),
    isDetached: flags.detach === true,
    isRemoved: flags.rm === true,
    usesAliases: flags.useAliases === true,
    protectedClaims,
  };

  const own = selectServices(project, [service], { dependencies: false });
  const builds = { when: flags.build ? 'always' : 'missing', quiet: flags.quietBuild ?? false } as const;
  // Standard output is reserved for the container's program, so the steps of builds go to standard error.
  const print = report;
  const pull = flags.pull === 'always' || undefined;
  const imageIds = await ensureImages(own, { ...builds, pull, images, print, report });
  const pinned = await pinPushedImages(session, { project: own, translation, imageIds, images });
  const services = new Map(
    [...pinned.services].flatMap(([other, object]) => (other === service ? [[key, toOneOff(object, options)]] : [])),
  );
  await enableAddon(session);
  const followed = await followState(session, session.group);
  await settleOrphans(session, flags, followed);
  if (awaitsRemoval(followed.current().get(key))) await removeQuietly(session, { key, followed });
  if (followed.current().has(key))
    throw new OperatingError(
      'COMPOSE_BUSY',
      `the name ${name} is in use: \`compose rm ${shellWord(service)}\` removes that container once it has ended`,
    );
  const before = followed.current();
  if (session.isLocal) await checkLocalPorts(services, before);

  // Start the dependencies from the project without this command's overrides, so that a flag of `compose run` does not
  // cause them to be recreated.
  const dependencies = Object.keys(project.services).filter((other) => other !== service);
  if (dependencies.length > 0) {
    const needed = selectServices(project, dependencies, { dependencies: false });
    const upFlags = { ...(flags.build && { build: true }), quietBuild: builds.quiet };
    // Do not prune unused Secrets and ConfigMaps, because a concurrent `compose run` may have created one that no
    // service uses yet.
    const starting = { flags: upFlags, images, followed, prunes: false };
    const { goals, cancelBlocked } = await start({ ...session, print }, needed, starting);
    await awaitServices(session, goals, { followed, toleratesExits: true }).catch(async (error: unknown) => {
      if (!session.signal.aborted) await cancelBlocked();
      throw error;
    });
  }
  // As in Docker Compose, the image is pulled after the dependencies have started. Pulling it here shows the progress.
  // That works only in a local cluster, because elsewhere the container may get another node than the pull did.
  if (session.isLocal) await fetchServiceImages(session, { services, state: before, recreated: new Set(), images });
  session.signal.throwIfAborted();
  const unforced = { imageIds: new Map(), recreates: true, forced: [], renewsVolumes: false };
  const stored = await applyProject(session, { ...translation, services }, { ...unforced, project: changed, warn });
  await followed.until((state) => state.has(key));
  const postStart = translation.services.get(service)?.spec.task.postStart;
  return { name, key, followed, written: stored.get(key) as StackService, postStart };
}

function withPullPolicy(project: Project, { pull }: RunFlags): Project {
  return withServices(project, (one) =>
    pull === undefined || (one.build && pull !== 'build') ? one : { ...one, pull_policy: pull },
  );
}

/**
 * Waits until the one-off container is running with its ports published, or has exited, and returns its pod.
 * @throws OperatingError `COMPOSE_FAILED` if the container cannot start or is removed
 */
async function awaitContainer(session: Session, { key, written, followed }: OneOff): Promise<Pod> {
  let found: Pod | undefined;
  let shown = '';
  const started = followed.until((state) => {
    const service = state.get(key);
    if (!service) throw new OperatingError('COMPOSE_FAILED', 'another command has removed the container');
    const { outcome, text } = assessServiceProgress(state, key, { written, until: 'started' });
    const isPublished = outcome === 'done' || !written.spec.ports;
    const ended = service.pods.find(({ status }) => status?.containerStatuses?.[0]?.state?.terminated);
    found = (isPublished ? runningPods(service)[0] : undefined) ?? ended;
    if (found) return true;
    if (outcome === 'failed' || text === 'Stopped')
      throw new OperatingError('COMPOSE_FAILED', `the container could not start: ${text.replace(/^Failed: /, '')}`);
    // Print a status only if it has changed and includes a reason, which follows a colon.
    if (text !== shown && text.includes(': ')) reportService(session, key, text);
    shown = text;
    return false;
  });
  const hide = session.waits?.show(
    () => `the container has not started (${blankControlCharacters(shown || 'Starting')})`,
  );
  await unlessAborted(started, session.signal).finally(hide);
  return found as Pod;
}

/**
 * Tells the kubelet to start the container's program, connects the program to this process's standard streams and
 * signals, and returns its exit code.
 */
async function attach(session: Session, oneOff: OneOff & { readonly pod: Pod }, flags: RunFlags): Promise<number> {
  const { pod, key, followed, postStart } = oneOff;
  // The default exit code is that of SIGKILL. It is returned if another command removes the container.
  let code = killedCode;
  const ended = followed.until((state) => {
    const service = state.get(key);
    const now = service?.pods.find(({ metadata }) => metadata.uid === pod.metadata.uid);
    const exit = now?.status?.containerStatuses?.[0]?.state?.terminated;
    code = exit?.exitCode ?? code;
    // After the exit, also wait until the container's ports are unpublished, because the user's next command may need
    // the same ports.
    return !now || (exit !== undefined && !service?.object.status?.ports?.length);
  });
  markHandled(ended);
  const stopForwarding = forwardSignals(session, pod);
  const exited = new AbortController();
  let hook: Promise<void> | undefined;
  const onStart = (): void => {
    hook = postStart && runPostStart({ ...session, signal: exited.signal }, pod, postStart);
  };
  try {
    const stdin = flags.interactive === false ? undefined : process.stdin;
    await runDockerCommand(session, { action: 'start' }, { pod, stdin, tty: wantsTerminal(flags), onStart });
  } catch (error) {
    if (errorCodeOf(error) === 'EXEC_UNREACHABLE')
      session.report(`warning: the container may still be running: see \`compose ps -a\``);
    throw error;
  } finally {
    stopForwarding();
    exited.abort();
    await hook;
  }
  await unlessAborted(ended, session.signal);
  return code;
}

/**
 * How long to wait for the container's exit after the `post_start` hook was killed or lost its connection. If the
 * container exits within this time, the hook's failure is not reported.
 */
const exitDelayMs = 1_000;
const hookOutputMaxLength = 1_000;

/**
 * Runs the `post_start` hook concurrently with the container's program, and warns if the hook fails. The caller must
 * abort the session's signal when the program has exited.
 */
async function runPostStart(session: Session, pod: Pod, command: readonly string[]): Promise<void> {
  let output = '';
  const onOutput = (bytes: Buffer): void => void (output = (output + bytes.toString()).slice(-hookOutputMaxLength));
  const outcome = await runInPod(session, { pod, command, onOutput }).catch(errorMessageOf);
  if (outcome === 0) return;
  if (outcome === killedCode || typeof outcome === 'string') {
    await sleep(systemClock, exitDelayMs, session.signal);
    if (session.signal.aborted) return;
  }
  const why = typeof outcome === 'string' ? outcome : output.trim() || `exit code ${outcome}`;
  session.report(`warning: post_start has failed: ${blankControlCharacters(why)}`);
}

function removeQuietly(session: Session, { key, followed }: Pick<OneOff, 'key' | 'followed'>): Promise<void> {
  return removeServices(session, [key], { followed, timeoutSeconds: 0, onProgress: () => undefined });
}

/** Removes a container whose program has never run, with the anonymous volumes that were created for it. */
async function discard(session: Session, oneOff: OneOff): Promise<void> {
  const { key, followed, written } = oneOff;
  const claims = attachedAnonymousClaims(followed.current().get(key)?.object ?? written);
  await removeQuietly(session, oneOff);
  if (claims.length > 0) await removeVolumes(session, ({ claim }) => claims.includes(claim));
}
