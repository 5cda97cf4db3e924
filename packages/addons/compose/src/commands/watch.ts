/**
 * Watches a project's files and applies its `develop.watch` rules when they change: it copies the files into the
 * containers, restarts the service, or rebuilds the service.
 */
import { once } from 'node:events';
import { existsSync, lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join, posix, relative, resolve } from 'node:path';
import { Readable } from 'node:stream';
// oxlint-disable-next-line flotilla/bounded-read -- it reads the user's own files
import { buffer } from 'node:stream/consumers';
import { OperatingError, errorMessageOf, explainsItself, sleep, systemClock } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
import { type FollowedState, type ServiceState } from '../project/cluster/project-state.ts';
import { type Project } from '../project/loader/project.ts';
import { type WatchRule } from '../project/loader/schema.ts';
import { parseIgnoreRules } from '@flotilla/oci/build';
import { watch } from 'chokidar';
import { pack } from 'tar-stream';
import { runInPod, runningPods, wrapWithEnvAndWorkdir } from './container/exec.ts';
import { type Session, reportService } from './session/session.ts';
import { restartAndWait } from './stop.ts';

export interface WatchOptions {
  readonly project: Project;
  readonly followed: FollowedState;
  readonly rebuild: (service: string, options: { readonly forceRecreate: boolean }) => Promise<void>;
}

interface Trigger extends WatchRule {
  readonly service: string;
  /** Returns true if changes to the path, and to everything below it, are ignored. */
  readonly ignores: (path: string) => boolean;
  readonly includes: (path: string) => boolean;
  /** The paths that have changed since the last batch. */
  readonly changed: Set<string>;
}

/**
 * How long to collect file changes before acting on them, because an editor or `git checkout` writes several files in
 * quick succession.
 */
const batchMs = 100;
/**
 * Patterns that are never watched: version control data, cluster state, and the temporary files of Vim, Emacs and
 * JetBrains editors.
 */
const alwaysIgnored = [
  '**/.git',
  '**/.flotilla',
  '**/.local/state/flotilla',
  '**/*~',
  '**/.*.sw?',
  '**/4913',
  '**/.#*',
  '**/#*#',
  '**/*___jb_*___',
  '**/.idea',
];

export interface WatchedFiles {
  readonly triggers: readonly Trigger[];
  /** Emits `change` when a trigger may have a new path. */
  readonly changes: EventTarget;
}

/** Records changes to the project's files until the session ends, so that none is missed while the services start. */
export async function watchFiles({ group, report }: Session, project: Project): Promise<WatchedFiles> {
  const triggers = triggersOf(project);
  const changes = new EventTarget();
  const watchers = triggers.map((trigger) => {
    if (trigger['x-initialSync']) report('warning: x-initialSync is deprecated: write initial_sync');
    // With `initial_sync`, all existing files are treated as changed when the watch starts.
    const ignoreInitial = !((trigger.initial_sync || trigger['x-initialSync']) && trigger.action !== 'rebuild');
    return watch(trigger.path, { ignored: trigger.ignores, ignoreInitial, followSymlinks: false })
      .on('all', (_, path) => {
        if (trigger.includes(path)) trigger.changed.add(path);
        changes.dispatchEvent(new Event('change'));
      })
      .on('error', (error) => report(`warning: can't watch ${trigger.path}: ${errorMessageOf(error)}`));
  });
  group.run('file watchers', async (signal) => {
    if (!signal.aborted) await once(signal, 'abort');
    await Promise.all(watchers.map((watcher) => watcher.close()));
  });
  await Promise.all(watchers.map((watcher) => new Promise<void>((ready) => watcher.on('ready', ready))));
  return { triggers, changes };
}

/** Applies the project's `develop.watch` rules to the changed files, until the session's signal is aborted. */
export async function applyChanges(
  session: Session,
  { triggers, changes }: WatchedFiles,
  options: WatchOptions,
): Promise<void> {
  const { signal, report } = session;
  try {
    report('Watching for changes; press Ctrl-C to stop');
    while (!signal.aborted) {
      if (triggers.every(({ changed }) => changed.size === 0)) await once(changes, 'change', { signal });
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- collects a burst of file events into one batch
      await sleep(systemClock, batchMs, signal);
      for (const name of Object.keys(options.project.services)) {
        const own = triggers.filter(({ service, changed }) => service === name && changed.size > 0);
        const batch = own.map((trigger) => ({ ...trigger, changed: new Set(trigger.changed) }));
        for (const { changed } of own) changed.clear();
        await react(session, { ...options, name, batch }).catch((error: unknown) => {
          // Report a failed sync or rebuild as a warning, so that a typo in a source file does not end the watch.
          if (signal.aborted || !explainsItself(error)) throw error;
          report(`warning: ${error.message}`);
        });
      }
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

function triggersOf(project: Project): readonly Trigger[] {
  return Object.entries(project.services).flatMap(([service, { develop, build }]) => {
    const { context = project.directory, dockerfile = 'Dockerfile' } = build ?? {};
    const ignoreFile =
      build && [`${resolve(context, dockerfile)}.dockerignore`, join(context, '.dockerignore')].find(existsSync);
    const dockerignore = ignoreFile ? readTextFile(ignoreFile).split('\n') : [];
    return (develop?.watch ?? []).map((rule) => {
      const ignored = [matcher(context, dockerignore), matcher(rule.path, [...(rule.ignore ?? []), ...alwaysIgnored])];
      return {
        ...rule,
        service,
        ignores: (path: string) => path !== rule.path && ignored.some((matches) => matches(path)),
        includes: rule.include?.length ? matcher(rule.path, rule.include) : () => true,
        changed: new Set<string>(),
      };
    });
  });
}

/**
 * Returns a function that tests whether a path below `base` matches the patterns, which have the syntax of
 * `.dockerignore`.
 */
function matcher(base: string, patterns: readonly string[]): (path: string) => boolean {
  const rules = parseIgnoreRules(patterns);
  return (path) => {
    const below = Buffer.from(relative(base, path)).toString('latin1');
    if (below === '' || below.startsWith('../') || !rules.ignores(below)) return false;
    return !(rules.mayKeepBelow(below) && lstatSync(path, { throwIfNoEntry: false })?.isDirectory());
  };
}

async function react(
  session: Session,
  options: WatchOptions & { name: string; batch: readonly Trigger[] },
): Promise<void> {
  const { project, followed, name, batch } = options;
  const has = (action: WatchRule['action']): boolean => batch.some((trigger) => trigger.action === action);
  const service = followed.current().get(name);
  const { build, develop } = project.services[name] ?? {};
  const restarts = has('restart') || has('sync+restart');
  const syncs = develop?.watch?.some(({ action }) => action.startsWith('sync')) === true;
  // If the container would lose synced files when it restarts, the image must be rebuilt to include them.
  const losesFiles = restarts && syncs && !canSyncAndRestart(service);
  if (build && (has('rebuild') || losesFiles)) return options.rebuild(name, { forceRecreate: restarts });
  if (losesFiles) session.report(`warning: service ${name} has no build, and restarts without the changed files`);
  else await syncFiles(session, { name, service, triggers: batch.filter(({ action }) => action.startsWith('sync')) });
  if (service && restarts) await restartAndWait(session, new Map([[name, service]]), followed);
}

/**
 * Returns true if files can be copied into the service's containers and will survive a restart. That requires running
 * containers and Flotilla's own sandbox runtime, which is the only runtime that keeps such files.
 */
function canSyncAndRestart(service: ServiceState | undefined): boolean {
  const ids = runningPods(service).map(({ status }) => status?.containerStatuses?.[0]?.containerID ?? '');
  return ids.length > 0 && ids.every((id) => id.startsWith('sandbox://'));
}

async function syncFiles(
  session: Session,
  { name, service, triggers }: { name: string; service: ServiceState | undefined; triggers: readonly Trigger[] },
): Promise<void> {
  for (const trigger of triggers) {
    const pods = runningPods(service);
    if (pods.length === 0)
      throw new OperatingError('COMPOSE_NOT_UP', `service ${name} is not running: nothing is synced`);
    const steps = await syncSteps(session, trigger);
    for (const [pod, { command, input }] of pods.flatMap((one) => steps.map((step) => [one, step] as const))) {
      const code = await runInPod(session, { pod, command, ...(input && { stdin: Readable.from([input]) }) });
      if (code !== 0)
        throw new OperatingError('COMPOSE_EXEC_FAILED', `${command[0]} in service ${name} exited with ${code}`);
    }
    reportService(session, name, `Synced ${trigger.changed.size === 1 ? '1 path' : `${trigger.changed.size} paths`}`);
  }
}

/**
 * Returns the commands to run in a container to sync the changed files: `rm` for deleted paths, `tar` for the others,
 * and then the rule's `exec` command, if any.
 */
async function syncSteps(session: Session, trigger: Trigger) {
  const archive = pack();
  const removed: string[] = [];
  let entryCount = 0;
  for (const path of trigger.changed) {
    const target = posix.join('/', trigger.target ?? '', relative(trigger.path, path));
    const stats = lstatSync(path, { throwIfNoEntry: false });
    const header = { name: target.slice(1), mode: (stats?.mode ?? 0) & 0o777 };
    if (!stats) removed.push(target);
    else if (stats.isFile()) archive.entry(header, readFileSync(path));
    else if (stats.isSymbolicLink()) archive.entry({ ...header, type: 'symlink', linkname: readlinkSync(path) });
    else if (stats.isDirectory() && path !== trigger.path) archive.entry({ ...header, type: 'directory' });
    else continue;
    if (stats) entryCount++;
  }
  archive.finalize();
  const { command, environment = {}, working_dir: workdir } = trigger.exec ?? {};
  const env = Object.entries(environment).map(([key, value]) => (value === null ? key : `${key}=${value}`));
  const steps: { command: readonly string[]; input?: Buffer }[] = [];
  // oxlint-disable-next-line flotilla/no-recursive-removal -- This repeats the user's own deletion inside their container.
  if (removed.length > 0) steps.push({ command: ['rm', '-rf', '--', ...removed] });
  if (entryCount > 0) steps.push({ command: ['tar', '-xmf', '-', '-C', '/'], input: await buffer(archive) });
  if (trigger.action === 'sync+exec' && command)
    steps.push({ command: wrapWithEnvAndWorkdir(command, { env, workdir }, session) });
  return steps;
}
