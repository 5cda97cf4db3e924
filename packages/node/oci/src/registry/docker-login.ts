/**
 * Finds what `docker login` has stored for the user who runs Flotilla: in Docker's config, or in the credential helper
 * that this config names. The helpers that a pull secret names are never run.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { type IncomingMessage, type RequestListener, get } from 'node:http';
import { join } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, homeDirectory, isRecord, stringOrEmpty } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { readTextFile } from '@flotilla/base/text-file';
import type { AuthConfig } from '@flotilla/cri';
import { dockerHub } from '../format/image-name.ts';
import { type Credentials, parseDockerConfig, patternOf } from './credentials.ts';
import { readAll } from './responses.ts';
import { isAccessDenied } from './responses.ts';

export interface DockerLogin {
  readonly credentials: Credentials;
  /** Why a credential may be missing. Public images must still be pulled, so this only explains a refusal. */
  readonly problem?: string | undefined;
}

const helperTimeoutMs = 30_000;

/**
 * @param gatewaySocket where the nodes of a local cluster ask, because a helper needs the machine's network and the
 *   user's session
 */
export async function readDockerLogin(host: string, gatewaySocket?: string): Promise<DockerLogin> {
  const path = join(process.env['DOCKER_CONFIG'] || join(homeDirectory(), '.docker'), 'config.json');
  let credentials: Credentials = new Map();
  try {
    if (gatewaySocket !== undefined) return await askGateway(host, gatewaySocket);
    const text = (existsSync(path) && readTextFile(path).trim()) || '{}';
    const stored = parseDockerConfig(text);
    if (!stored) throw new Error(`${path} is not a JSON object`);
    credentials = stored;
    const { credHelpers, credsStore } = JSON.parse(text) as Readonly<Record<string, unknown>>;
    const helpers = Object.entries(isRecord(credHelpers) ? credHelpers : {});
    const helper = stringOrEmpty(helpers.find(([registry]) => patternOf(registry) === host)?.[1] ?? credsStore);
    const auth = helper === '' ? undefined : await askHelper(`docker-credential-${helper}`, host);
    return { credentials: auth ? new Map([...credentials, [host, auth]]) : credentials };
  } catch (error) {
    return { credentials, problem: errorMessageOf(error) };
  }
}

/** Adds to a registry's refusal why the user's login could not be used. */
export function withLoginProblem(error: unknown, { problem }: DockerLogin): unknown {
  if (problem === undefined || !isAccessDenied(error)) return error;
  return new OperatingError(errorCodeOf(error) ?? 'IMAGE_PULL_FAILED', `${errorMessageOf(error)}; ${problem}`);
}

async function askHelper(program: string, host: string): Promise<AuthConfig | undefined> {
  const fail = (reason: string): Error => new Error(`the credential helper ${program} ${reason}`);
  const input = host === dockerHub ? 'https://index.docker.io/v1/' : host;
  const { code, stdout, stderr } = await runProgram([program, 'get'], { input, timeoutMs: helperTimeoutMs }).catch(
    (error: unknown) => Promise.reject(fail(`can't be started: ${errorMessageOf(error)}`)),
  );
  if (code !== 0 && stdout.includes('credentials not found')) return undefined;
  if (code === null) throw fail(`gave no answer within ${helperTimeoutMs / 1000} s`);
  if (code !== 0) throw fail(`failed: ${(stdout.trim() || stderr.trim()).split('\n')[0]?.slice(0, 200)}`);
  let answer: Readonly<Record<string, unknown>>;
  try {
    answer = { ...(JSON.parse(stdout) as object) };
  } catch {
    // The parser's message would quote the output, which may hold the password.
    throw fail('did not answer in JSON');
  }
  const [username, secret] = [stringOrEmpty(answer['Username']), stringOrEmpty(answer['Secret'])];
  if (secret === '') return undefined;
  return username === '<token>'
    ? { username: '', password: '', identity_token: secret }
    : { username, password: secret };
}

/** Answers `askGateway`. */
export const serveDockerLogin: RequestListener = ({ url = '' }, response) => {
  void readDockerLogin(url.slice(1)).then(({ credentials, problem }) =>
    response.end(JSON.stringify({ credentials: [...credentials], problem })),
  );
};

async function askGateway(host: string, socketPath: string): Promise<DockerLogin> {
  const [response] = (await once(get({ socketPath, path: `/${host}`, agent: false }), 'response')) as [IncomingMessage];
  const answer = JSON.parse((await readAll(response)).toString()) as {
    readonly credentials: readonly [string, AuthConfig][];
    readonly problem?: string;
  };
  return { ...answer, credentials: new Map(answer.credentials) };
}
