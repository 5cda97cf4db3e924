/**
 * Runs the credential plugin of a kubeconfig by the protocol `client.authentication.k8s.io`, as kubectl does.
 *
 * Whoever writes a kubeconfig chooses the program. So only `findCredentials` may lead here, with the files of
 * `$KUBECONFIG`. Every other kubeconfig goes through `loadKubeconfig`, which refuses plugins.
 */
import { once } from 'node:events';
import { basename, resolve } from 'node:path';
import { isatty } from 'node:tty';
import {
  type Clock,
  type JsonObject,
  OperatingError,
  errorCodeOf,
  errorMessageOf,
  isRecord,
  readBytes,
  recordsInList,
  stringOrEmpty,
} from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { Environment } from '@flotilla/base/http-proxy';
import type { CredentialPlugin, IssuedCredential } from '../transport/transport.ts';

interface ExecOptions {
  /** The `exec` section of the kubeconfig's user. */
  readonly exec: JsonObject;
  /** The directory of the file that has the section. */
  readonly directory: string;
  /** The `spec.cluster` for a plugin that sets `provideClusterInfo`. */
  readonly cluster: object;
  readonly env: Environment;
  readonly clock: Clock;
}

/** The timeout leaves a person enough time to log in with a browser. */
const timeoutMs = 180_000;
const outputMaxBytes = 1 << 20;
/** A credential is replaced this long before it expires, so that it does not expire on its way to the server. */
const expiryMarginMs = 10_000;
/** The result of a run, even a failure or a rejected credential, is reused for at least this long. */
const pauseMs = 1000;

/**
 * Runs the plugin for the first time.
 * @throws OperatingError `EXEC_PLUGIN_FAILED`, as does a later `refresh`
 */
export async function startExecPlugin(options: ExecOptions): Promise<CredentialPlugin> {
  const { clock } = options;
  let { credential, expiresMs } = await issueCredential(options);
  let lastRun = Promise.resolve();
  let nextRunMs = clock.monotonicMs() + pauseMs;
  const run = async (): Promise<void> => {
    nextRunMs = Infinity;
    try {
      ({ credential, expiresMs } = await issueCredential(options));
    } finally {
      nextRunMs = clock.monotonicMs() + pauseMs;
    }
  };
  return {
    current: () => credential,
    refresh() {
      if (clock.wallMs() >= expiresMs - expiryMarginMs && clock.monotonicMs() >= nextRunMs) lastRun = run();
      return lastRun;
    },
    invalidate: () => void (expiresMs = 0),
  };
}

async function issueCredential(options: ExecOptions): Promise<{ credential: IssuedCredential; expiresMs: number }> {
  const { apiVersion, command, installHint } = options.exec;
  try {
    const output: unknown = JSON.parse(await runPlugin(options));
    if (!isRecord(output) || output['apiVersion'] !== apiVersion || !isRecord(output['status']))
      throw new Error(`it did not print an ExecCredential of the version "${stringOrEmpty(apiVersion)}"`);
    const { status } = output;
    const field = (name: string): string | undefined => stringOrEmpty(status[name]) || undefined;
    const [token, cert, key] = ['token', 'clientCertificateData', 'clientKeyData'].map(field);
    if (!token && !(cert && key)) throw new Error('it returned neither a token nor a certificate with its key');
    return { credential: { token, cert, key }, expiresMs: Date.parse(field('expirationTimestamp') ?? '') || Infinity };
  } catch (error) {
    const hint = errorCodeOf(error) === 'ENOENT' ? stringOrEmpty(installHint) : '';
    const message = `the credential plugin "${stringOrEmpty(command)}" failed: ${errorMessageOf(error)}\n${hint}`;
    // The cause is left out, because a JSON error quotes the output, which may be a credential.
    throw new OperatingError('EXEC_PLUGIN_FAILED', message.trim());
  }
}

async function runPlugin({ exec, directory, cluster, env, clock }: ExecOptions): Promise<string> {
  const { apiVersion, args, interactiveMode, provideClusterInfo } = exec;
  const command = stringOrEmpty(exec['command']);
  const interactive = interactiveMode !== 'Never' && isatty(0);
  if (interactiveMode === 'Always' && !interactive) throw new Error('it needs a terminal as its standard input');
  const spec = { interactive, ...(provideClusterInfo === true && { cluster }) };
  const variables = recordsInList(exec['env']).map(
    ({ name, value }) => [stringOrEmpty(name), stringOrEmpty(value)] as const,
  );
  const file = basename(command) === command ? command : resolve(directory, command);
  const child = spawn(file, Array.isArray(args) ? args.map(String) : [], {
    env: {
      ...env,
      ...Object.fromEntries(variables),
      KUBERNETES_EXEC_INFO: JSON.stringify({ apiVersion, kind: 'ExecCredential', spec }),
    },
    stdio: [interactive ? 'inherit' : 'ignore', 'pipe', 'inherit'],
  });
  await once(child, 'spawn');
  const timer = clock.after(timeoutMs, () => {
    child.stdout.destroy(new Error(`it did not finish within ${timeoutMs / 1000} s`));
    child.kill('SIGKILL');
  });
  try {
    const [output] = await Promise.all([readBytes(child.stdout, outputMaxBytes), once(child, 'exit')]);
    if (child.exitCode !== 0) throw new Error(`it exited with ${child.exitCode ?? child.signalCode}`);
    return output.toString();
  } finally {
    timer.cancel();
    child.kill('SIGKILL');
  }
}
