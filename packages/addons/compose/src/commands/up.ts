/** Implements `flotilla compose up` and `flotilla compose watch`. */
import { OperatingError, blankControlCharacters, errorMessageOf, unlessAborted } from '@flotilla/base';
import { type FollowedState, type ProjectState, followState, readState } from '../project/cluster/project-state.ts';
import {
  type Project,
  selectServices,
  requireService,
  resolveServiceImage,
  withServices,
} from '../project/loader/project.ts';
import { applyProject, planServices, previewProject, pruneFiles } from '../project/cluster/apply.ts';
import { assessServiceProgress, isAwaitedJob } from '../project/cluster/progress.ts';
import { cancelBlockedStarts } from '../project/cluster/lifecycle.ts';
import { pinImage } from '../project/cluster/pulled-images.ts';
import { translate } from '../project/translation/translate.ts';
import { type Images, ensureImages } from './images/build.ts';
import { pinPushedImages } from './images/pushed-images.ts';
import { chooseOrphansToRemove, previewRemoval, settleOrphans } from './down.ts';
import { isDryRun } from './session/dry-run.ts';
import { describeChanges } from './service-changes.ts';
import { type ExitFlags, followExits } from './exits.ts';
import { checkNotPaused, runningPods } from './container/exec.ts';
import { checkLocalPorts, findLoweredLimits, withBindablePorts } from './session/local-machine.ts';
import { type LogFormatFlags, followLogs } from './logs.ts';
import { findServicesBehindHooks, startAfterHooks } from './hooks.ts';
import { reportPorts } from './ports.ts';
import { fetchServiceImages } from './images/service-images.ts';
import { type Session, awaitServices, enableAddon, reportService } from './session/session.ts';
import { type StopFlags, type WaitFlags, limitWait, stopAndReport } from './stop.ts';
import { reportDanglingVolumes } from './remove-volumes.ts';
import type { WatchedFiles } from './watch.ts';

/** The flags of `compose up`. A `--no-x` flag sets the field `x` to false. */
export interface UpFlags extends ExitFlags, LogFormatFlags, StopFlags, WaitFlags {
  readonly start?: boolean;
  readonly attach?: readonly string[];
  readonly noAttach?: readonly string[];
  readonly attachDependencies?: boolean;
  readonly alwaysRecreateDeps?: boolean;
  readonly detach?: boolean;
  readonly build?: boolean;
  readonly quietBuild?: boolean;
  readonly deps?: boolean;
  readonly forceRecreate?: boolean;
  readonly renewAnonVolumes?: boolean;
  readonly recreate?: boolean;
  readonly removeOrphans?: boolean;
  readonly scale?: readonly string[];
  readonly pull?: string;
}

/** The exit code after Ctrl-C. */
const interrupted = 130;

/** Runs `compose up`, and returns the command's exit code. */
export async function up(session: Session, flags: UpFlags, images: Images): Promise<number> {
  const project = chosenProject(session, flags);
  if (isDryRun(session)) return previewStart(session, project, { flags, images }).then(() => 0);
  const isDetached = flags.detach ?? flags.wait ?? false;
  const { followed, goals, before, cancelBlocked } = await start(session, project, { flags, images });
  if (flags.start === false) return 0;
  if (isDetached) {
    try {
      await awaitServices(session, goals, { followed, signal: limitWait(session, flags) });
    } catch (error) {
      if (session.signal.aborted) return interrupted;
      await cancelBlocked();
      throw error;
    }
    await reportPorts(session, followed.current());
    await reportDanglingVolumes(session);
    return 0;
  }

  const files = flags.watch ? await watchFiles(session, project) : undefined;
  const attached = attachedServices(session, project, flags);
  const labels = attached.flatMap((name) =>
    Array.from({ length: goals.get(name)?.written.spec.replicas ?? 1 }, (_, index) => `${name}-${index + 1}`),
  );
  session.print(`Attaching to ${labels.toSorted().join(', ')}`);
  const logs = followLogs(session, { ...flags, services: attached, attaches: true, followed, before });
  // As in Docker Compose, `up SERVICE` returns when that service has exited, and leaves its dependencies running. Their
  // exits abort nothing, and without a named service, neither do those of unattached services.
  const isNamed = session.services.length > 0;
  const awaited = isNamed ? session.services : [...goals.keys()];
  const watched = isNamed || attached.length === 0 ? awaited : attached;
  const ending = new AbortController();
  const printing = { ...session, print: logs.printAfterFinished };
  const exits = followExits(printing, { followed, goals, flags, watched, ending: ending.signal });
  const ended = followed.until((state) => exits.isOver(state, awaited));
  // `up` keeps following the other services when one service exits, but fails when a service cannot start.
  const started = awaitServices(session, goals, { followed, signal: ending.signal, toleratesExits: true }).then(
    async () => {
      session.waits?.cancelTimeout();
      await reportPorts(session, followed.current());
      await (files ? watch(session, project, { flags, images, followed, files }) : ended);
    },
  );
  await unlessAborted(Promise.race([ended, started]), session.signal).catch(async (error: unknown) => {
    if (session.signal.aborted) return;
    await logs.drainFinished();
    await cancelBlocked();
    throw error;
  });

  // A short job can exit before its service reports the start, whose progress is of no interest now.
  ending.abort();
  if (!exits.haveAllExited(awaited)) {
    if (session.signal.aborted) session.report('Stopping; press Ctrl-C again to exit immediately');
    await stopAndReport(session, awaited, followed, flags);
  }
  await logs.drained(awaited);
  if (session.signal.aborted) return interrupted;
  await cancelBlocked();
  return exits.decideExitCode();
}

/** Returns the services whose logs `up` prints. */
function attachedServices({ services: named }: Session, { services }: Project, flags: UpFlags): readonly string[] {
  const candidates = named.length > 0 && !flags.attachDependencies ? named : Object.keys(services);
  const wanted = flags.attach ?? candidates.filter((name) => services[name]?.attach !== false);
  return wanted.filter((name) => !flags.noAttach?.includes(name));
}

/** Runs `compose watch`. Unlike `up --watch`, it prints no logs, and leaves the services running when it exits. */
export async function watchCommand(
  session: Session,
  given: { up: boolean; quiet?: boolean },
  images: Images,
): Promise<void> {
  const flags = { watch: true, quietBuild: given.quiet ?? false };
  const project = chosenProject(session, flags);
  if (given.up) {
    const { followed, goals } = await start(session, project, { flags, images });
    const files = await watchFiles(session, project);
    await awaitServices(session, goals, { followed, toleratesExits: true });
    await reportPorts(session, followed.current());
    return watch(session, project, { flags, images, followed, files });
  }
  await enableAddon(session);
  const followed = await followState(session, session.group);
  return watch(session, project, { flags, images, followed, files: await watchFiles(session, project) });
}

function chosenProject({ project, services, projectFlags }: Session, flags: UpFlags): Project {
  if (projectFlags.allResources)
    throw new OperatingError(
      'COMPOSE_UNSUPPORTED',
      '--all-resources works only with `config`: volumes and networks are created when a service first uses them',
    );
  const selected = selectServices(project, services, { dependencies: flags.deps !== false });
  if (Object.keys(selected.services).length === 0)
    throw new OperatingError('COMPOSE_NO_SERVICE', 'no service selected');
  if (flags.exitCodeFrom !== undefined) requireService(selected, flags.exitCodeFrom);
  for (const name of flags.attach ?? []) requireService(selected, name);
  if (flags.watch && !Object.values(selected.services).some(({ develop }) => develop?.watch?.length))
    throw new OperatingError('COMPOSE_INVALID', 'nothing to watch: no selected service has develop.watch');
  const scales = new Map(
    flags.scale?.map((flag) => {
      const [, name, replicas] = /^(.+)=(\d+)$/.exec(flag) ?? [];
      if (name === undefined) throw new OperatingError('INVALID_OPTIONS', `--scale takes SERVICE=NUM, not ${flag}`);
      requireService(selected, name);
      return [name, Number(replicas)];
    }),
  );
  return withServices(selected, (service, name) => ({
    ...service,
    ...(scales.has(name) && { scale: scales.get(name) ?? 1 }),
    ...(flags.pull !== undefined && (!service.build || flags.pull === 'build') && { pull_policy: flags.pull }),
  }));
}

interface Start {
  readonly flags: UpFlags;
  readonly images: Images;
  readonly followed?: FollowedState;
}

/**
 * Prints the project's warnings, builds its images, and applies its services to the cluster. Unless `prunes` is false,
 * it then deletes the Secrets and ConfigMaps that no service uses.
 */
export async function start(
  session: Session,
  project: Project,
  { flags, images, followed: given, prunes = true }: Start & { readonly prunes?: boolean },
) {
  const warn = (warning: string): void => (given ? undefined : session.report(`warning: ${warning}`));
  const prepared = await translateAndBuild(session, project, { flags, images, warn });
  const { translation } = prepared;
  await enableAddon(session);
  const followed = given ?? (await followState(session, session.group));
  const { options, fetched } = await planAndPull(session, project, {
    ...prepared,
    flags,
    images,
    state: followed.current(),
    services: given ? [] : session.services,
  });
  const before = followed.current();
  const stored = await applyProject(session, translation, {
    ...options,
    held: flags.start === false ? Object.keys(project.services) : findServicesBehindHooks(project),
    timeoutSeconds: flags.timeout,
    warn,
    async onChecked() {
      if (!given) await settleOrphans(session, flags, followed);
      if (session.isLocal) await checkLocalPorts(translation.services, followed.current());
    },
  });
  if (prunes) await pruneFiles(session);
  async function keepImage(name: string): Promise<void> {
    const created = followed.current().get(name);
    if (!session.isLocal || !fetched.has(name) || !created) return;
    await pinImage(session, created, session.signal).catch((error: unknown) => {
      session.signal.throwIfAborted();
      warn(`service ${name} gets its image at its first start: ${blankControlCharacters(errorMessageOf(error))}`);
    });
  }
  const held = [...stored].filter(([, { spec }]) => spec.stopped);
  for (const [name, written] of held) {
    const isCreated = (state: ProjectState): boolean =>
      assessServiceProgress(state, name, { written, until: 'started' }).text !== '' &&
      (!state.get(name)?.object.spec.stopped || state.get(name)?.pods.length === 0);
    await unlessAborted(followed.until(isCreated), session.signal);
    if (flags.start === false) await keepImage(name);
    reportService(session, name, 'Created');
  }
  const released = flags.start === false ? [] : held.map(([name]) => name);
  const started = await startAfterHooks({ ...session, project }, released, followed);
  const until = flags.wait ? 'healthy' : 'started';
  const dependencies = [...translation.services.values()].flatMap(({ spec }) => spec.dependsOn ?? []);
  return {
    followed,
    before,
    goals: new Map(
      [...stored, ...started].map(
        ([name, written]) => [name, { written, until, mayExit: isAwaitedJob(written, dependencies) }] as const,
      ),
    ),
    async cancelBlocked(): Promise<void> {
      const canceling = cancelBlockedStarts(session, [...stored.keys()], { followed, onProgress: () => undefined });
      for (const name of await unlessAborted(canceling, session.signal)) await keepImage(name);
    },
  };
}

/** Replaces `start` in a dry run. */
async function previewStart(session: Session, project: Project, { flags, images }: Start): Promise<void> {
  const warn = (warning: string): void => session.report(`warning: ${warning}`);
  const prepared = await translateAndBuild(session, project, { flags, images, warn });
  const [{ translation }, state] = [prepared, await readState(session)];
  const { options } = await planAndPull(session, project, {
    ...prepared,
    flags,
    images,
    state,
    services: session.services,
  });
  const held = flags.start === false ? Object.keys(project.services) : [];
  const { services, recreated, newClaims } = await previewProject(session, translation, { ...options, held });
  previewRemoval(session, chooseOrphansToRemove(session, flags, state), state);
  for (const claim of newClaims) session.report(` Volume ${claim}  Created`);
  for (const [name, service] of services) {
    const mayGetNewImage = options.recreates && images.simulated?.has(resolveServiceImage(project, name)) === true;
    for (const text of describeChanges(service, state.get(name), { isRecreated: recreated.has(name), mayGetNewImage }))
      reportService(session, name, text);
  }
}

interface Prepared {
  readonly translation: ReturnType<typeof translate>;
  /** The IDs of the images that the project builds, by service name. */
  readonly imageIds: ReadonlyMap<string, string>;
}

async function translateAndBuild(
  session: Session,
  project: Project,
  { flags, images, warn }: Start & { readonly warn: (warning: string) => void },
): Promise<Prepared> {
  const { report } = session;
  const fitted = session.isLocal ? await withBindablePorts(project, warn) : project;
  const translation = translate(fitted, { sharesFiles: session.isLocal, node: session.node });
  [...translation.warnings, ...(session.isLocal ? findLoweredLimits(translation.services) : [])].forEach(warn);
  const when = flags.build === false ? 'never' : flags.build || flags.watch ? 'always' : 'missing';
  const imageIds = await ensureImages(project, {
    when,
    quiet: flags.quietBuild === true || session.projectFlags.progress === 'quiet',
    pull: flags.pull === 'always' || undefined,
    images,
    print: session.print,
    report,
  });
  return { translation: await pinPushedImages(session, { project, translation, imageIds, images }), imageIds };
}

/** Pulls the images that the new replicas need, and returns the options for `applyProject`. */
async function planAndPull(
  session: Session,
  project: Project,
  given: Start & Prepared & Pick<Session, 'services'> & { readonly state: ProjectState },
) {
  const { flags, images, translation, imageIds, state, services } = given;
  checkContainerNames(project, state);
  const renewsVolumes = flags.renewAnonVolumes === true;
  // As in Docker Compose, `--force-recreate` and `--renew-anon-volumes` apply only to the services named on the command
  // line, not to their dependencies.
  const named = services.length > 0 ? services : Object.keys(project.services);
  const all = Object.keys(project.services);
  const forced = all.filter((name) =>
    named.includes(name) ? flags.forceRecreate || renewsVolumes : flags.alwaysRecreateDeps,
  );
  const options = { project, imageIds, recreates: flags.recreate !== false, forced, renewsVolumes };
  const planned = planServices(translation, state, options);
  for (const name of flags.start === false ? [] : all)
    if (!planned.recreated.has(name)) checkNotPaused(name, runningPods(state.get(name)));
  const fetched = await fetchServiceImages(session, {
    services: translation.services,
    recreated: planned.recreated,
    state,
    images,
  });
  return { options: { ...options, imageIds: new Map([...fetched, ...imageIds]) }, fetched };
}

/** Refuses to give a replica the `container_name` of an existing service that this command leaves alone. */
function checkContainerNames({ services, disabledServices }: Project, state: ProjectState): void {
  for (const [other, { container_name: taken }] of Object.entries(disabledServices)) {
    if (taken && state.has(other) && Object.values(services).some((one) => one.container_name === taken))
      throw new OperatingError('COMPOSE_BUSY', `the container name ${taken} is in use by service ${other}`);
  }
}

const watchFiles = async (session: Session, project: Project): Promise<WatchedFiles> =>
  (await import('./watch.ts')).watchFiles(session, project);

async function watch(
  session: Session,
  project: Project,
  options: Required<Start> & { readonly files: WatchedFiles },
): Promise<void> {
  const { followed, images } = options;
  const flags = { build: true, quietBuild: options.flags.quietBuild ?? false };
  async function rebuild(name: string, more: Pick<UpFlags, 'forceRecreate'>): Promise<void> {
    const { goals } = await start(session, selectServices(project, [name], { dependencies: false }), {
      flags: { ...flags, ...more },
      images,
      followed,
    });
    await awaitServices(session, goals, { followed });
  }
  return (await import('./watch.ts')).applyChanges(session, options.files, { project, followed, rebuild });
}
