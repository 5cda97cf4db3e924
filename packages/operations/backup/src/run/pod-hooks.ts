/**
 * Runs the backup hooks of pods. A post-backup hook is recorded in the store before any pre-backup hook starts, and
 * stays recorded until it has run or its pod has ended. This guarantees that the hook runs at least once, even if the
 * server crashes during the backup.
 */
import { type Pod, isFinished, isReady, nodes, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { execInPod } from '@flotilla/api-client/pod-exec';
import { OperatingError, type Timer, errorCodeOf, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type PodHook, parseHook } from '../schedule/hooks.ts';
import type { BackupLock } from '../schedule/lock.ts';
import { readRecords } from '../schedule/records.ts';
import type { BackupSession } from './session.ts';
import type { WaitLimit } from './wait-limit.ts';

type HookContext = BackupSession & { readonly lock: BackupLock };

const keptOutputCharacters = 500;
/** How long post-backup hooks are awaited after a crash, or when their namespace has no time left. */
const minPostWaitMs = 30_000;
/** How long post-backup hooks are still awaited once the backup is interrupted or cancelled. */
const interruptedWaitMs = 10_000;

const describeHook = ({ phase, pod }: PodHook): string =>
  `the ${phase}-backup hook of pod ${pod.namespace}/${pod.name}`;

/**
 * Runs the pods' pre-backup hooks, then `work`, and finally the post-backup hooks, even after a failure.
 * @param work learns whether a pre-backup hook with `on-error: Continue` has failed
 * @throws OperatingError `HOOK_FAILED` if a pre-backup hook fails, `WAIT_LIMIT` if the namespace has no time left,
 *   `INVALID_ANNOTATION` if a hook annotation is invalid, and any error of `work`
 */
export async function withHooks<T>(
  context: HookContext & { readonly waitLimit: WaitLimit; readonly onPostFailure: (text: string) => void },
  users: readonly Pod[],
  work: (outcome: { readonly hasHookFailed: boolean }) => Promise<T>,
): Promise<T> {
  const { lock, waitLimit, onPostFailure } = context;
  const [pre = [], post = []] = (['pre', 'post'] as const).map((phase) =>
    users.flatMap((pod) => parseHook(pod, phase) ?? []),
  );
  let hasHookFailed = false;
  if (pre.length + post.length === 0) return await work({ hasHookFailed });
  const [wait, owed] = [waitLimit.begin(), [] as PodHook[]];
  try {
    wait.signal.throwIfAborted();
    for (const hook of post) {
      await lock.oweHook(hook);
      owed.push(hook);
    }
    for (const hook of pre) {
      await runHook(context, hook, wait.signal).catch((error: unknown) => {
        if (hook.onError === 'Fail' || context.signal.aborted) throw error;
        hasHookFailed = true;
        context.report(`${errorMessageOf(error)}; continuing, because the hook's on-error annotation is Continue`);
      });
    }
    wait.end();
    return await work({ hasHookFailed });
  } finally {
    wait.end();
    const postWait = waitLimit.begin(minPostWaitMs);
    const { failures, pending } = await runPostHooks(context, owed, postWait.signal).finally(postWait.end);
    for (const failure of failures) onPostFailure(failure);
    for (const hook of pending) onPostFailure(`${describeHook(hook)} could not be started`);
  }
}

/**
 * Runs the post-backup hooks that an earlier run has left pending.
 * @returns a message for each hook that ran and failed
 */
export async function runOwedHooks(context: HookContext): Promise<readonly string[]> {
  const { owedHooks } = await readRecords(context.etcd, context);
  return (await runPostHooks(context, owedHooks, timeoutSignal(minPostWaitMs))).failures;
}

/**
 * Runs post-backup hooks side by side, even if the backup was interrupted. A hook whose container is unreachable stays
 * pending. No hook runs once the backup lock is lost, because it could disturb the backup of the next lock holder.
 */
async function runPostHooks(
  session: HookContext,
  hooks: readonly PodHook[],
  limit: AbortSignal,
): Promise<{ readonly failures: readonly string[]; readonly pending: readonly PodHook[] }> {
  const context = { ...session, signal: session.lock.lost };
  const [failures, pending, interruption] = [[] as string[], [] as PodHook[], new AbortController()];
  let timer: Timer | undefined;
  const hurry = (): void => {
    timer = session.clock.after(interruptedWaitMs, () => interruption.abort(session.signal.reason));
  };
  const settle = async (hook: PodHook): Promise<unknown> => {
    try {
      if (await isPodAlive(context, hook)) await runHook(context, hook, limit, interruption.signal);
    } catch (error) {
      context.signal.throwIfAborted();
      if (errorCodeOf(error) !== 'HOOK_FAILED') {
        context.report(`${errorMessageOf(error)}; it will be tried again`);
        return pending.push(hook);
      }
      if (hook.onError === 'Fail') failures.push(errorMessageOf(error));
      else context.report(`${errorMessageOf(error)}; continuing, because the hook's on-error annotation is Continue`);
    }
    return await context.lock.settleHook(hook);
  };
  if (session.signal.aborted) hurry();
  session.signal.addEventListener('abort', hurry);
  try {
    await Promise.all(hooks.map(settle));
    return { failures, pending };
  } finally {
    session.signal.removeEventListener('abort', hurry);
    timer?.cancel();
  }
}

/**
 * Returns true if the hook's pod still exists and has not terminated.
 * @throws OperatingError `HOOK_NOT_STARTED` if the pod's node is not Ready, so that the caller does not wait for a
 *   connection to that node
 */
async function isPodAlive({ api, signal }: HookContext, hook: PodHook): Promise<boolean> {
  const pod = await unlessNotFound(api.resource(pods).get(hook.pod, { signal }));
  if (pod?.metadata.uid !== hook.pod.uid || isFinished(pod)) return false;
  const name = pod.spec.nodeName ?? '';
  if (isReady(await unlessNotFound(api.resource(nodes).get({ name }, { signal })))) return true;
  throw new OperatingError('HOOK_NOT_STARTED', `${describeHook(hook)} could not be started: node ${name} is not Ready`);
}

/**
 * Runs a hook's command in its container. The command's output is only sent to the progress report, and never put in an
 * error, because error messages appear in `flotilla status`, which workers can read.
 * @param limits end the wait before the hook's own timeout
 * @throws OperatingError `HOOK_FAILED` if the command failed, or `HOOK_NOT_STARTED` if it is unknown whether the
 *   command ran
 */
async function runHook(
  { apiAccess, signal, report }: HookContext,
  hook: PodHook,
  ...limits: readonly AbortSignal[]
): Promise<void> {
  const { pod, container, command, timeoutMs } = hook;
  const timeout = timeoutSignal(timeoutMs);
  const seen = { output: '', hasStarted: false };
  const failed = (code: string, how: string): OperatingError => {
    if (seen.output.trim() !== '') report(`${describeHook(hook)} printed: ${JSON.stringify(seen.output.trim())}`);
    return new OperatingError(code, `${describeHook(hook)} ${how}`);
  };
  report(`running ${describeHook(hook)}`);
  const exitCode = await execInPod(apiAccess, {
    namespace: pod.namespace,
    pod: pod.name,
    container,
    command,
    onStart: () => (seen.hasStarted = true),
    onOutput: (bytes) => (seen.output = (seen.output + bytes.toString()).slice(-keptOutputCharacters)),
    signal: AbortSignal.any([signal, timeout, ...limits]),
  }).catch((error: unknown) => {
    const limit = limits.find(({ aborted }) => aborted);
    if (limit && seen.hasStarted) throw failed('HOOK_FAILED', `did not end in time: ${errorMessageOf(limit.reason)}`);
    if (timeout.aborted && seen.hasStarted)
      throw failed('HOOK_FAILED', `did not end within its timeout of ${timeoutMs / 1000} s`);
    throw failed(
      errorCodeOf(error) === 'EXEC_FAILED' ? 'HOOK_FAILED' : 'HOOK_NOT_STARTED',
      `could not be run: ${errorMessageOf(error)}`,
    );
  });
  if (exitCode !== 0) throw failed('HOOK_FAILED', `exited with code ${exitCode}`);
}
