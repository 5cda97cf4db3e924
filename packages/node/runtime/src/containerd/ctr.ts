/**
 * Does what CRI has no call for, with containerd's own command `ctr`. Only pods that ask for Docker's treatment of their image, and the
 * commands of `flotilla compose`, need it.
 */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { readScript, runProgram } from '@flotilla/base/child-process';
import type { ContainerConfig, Image } from '@flotilla/cri';
import { toolEnvironment } from '@flotilla/linux';
import { parseImageConfig } from '@flotilla/oci';
import { type Step, initArguments } from '../sandbox/init/init.ts';

const withImageScript = readScript(new URL('./with-image.sh', import.meta.url));

/** The code of the error, and the action for its message: "failed to …". */
interface Failure {
  readonly code: string;
  readonly what: string;
}

export function ctrEnvironment(endpoint: string): NodeJS.ProcessEnv {
  return {
    ...toolEnvironment(),
    CONTAINERD_ADDRESS: endpoint.replace(/^unix:\/\//, ''),
    CONTAINERD_NAMESPACE: 'k8s.io',
  };
}

/** @throws OperatingError `IMAGE_PULL_FAILED` */
export async function readDockerSettings(
  endpoint: string,
  image: Image,
): Promise<Pick<Image, 'healthcheck' | 'volumes'>> {
  const failure = { code: 'IMAGE_PULL_FAILED', what: "read the image's HEALTHCHECK and VOLUME" };
  const { healthcheck, volumes } = await readImageConfig(endpoint, image, failure);
  return { healthcheck, volumes };
}

/** An image's ID is the digest of its config. */
export async function readImageConfig(
  endpoint: string,
  { id }: Pick<Image, 'id'>,
  failure: Failure,
): Promise<ReturnType<typeof parseImageConfig>> {
  return parseImageConfig(Buffer.from(await runCtr(endpoint, ['content', 'get', id], failure)));
}

/** Returns the output of `ctr`. @throws OperatingError with the code of `failure` */
export function runCtr(endpoint: string, args: readonly string[], failure: Failure): Promise<string> {
  return run(endpoint, ['ctr', ...args], failure);
}

/**
 * Fills the container's empty volumes that ask for it, with the sandbox runtime's own step. Each `subPath` must be at its pin,
 * because symlinks are followed here.
 * @throws OperatingError `INVALID_CONTAINER`
 */
export async function fillVolumes(endpoint: string, { image, mounts }: ContainerConfig): Promise<void> {
  const steps = mounts
    .filter((mount) => mount.fills_from_image === true && mayBeEmpty(mount.host_path))
    .map(({ host_path: source, container_path: path }): Step => ['fill_volume', realpathSync(source), join('/', path)]);
  if (steps.length === 0) return;
  const perl = ['perl', ...initArguments([['mount_root', '.', ''], ...steps])];
  const argv = ['unshare', '--mount', '--propagation=private', 'sh', '-c', withImageScript, 'sh', image.image, ...perl];
  await run(endpoint, argv, { code: 'INVALID_CONTAINER', what: 'fill a volume from the image' });
}

/** Spares most starts the mount of the image. The step itself decides, and knows the two names that do not count. */
function mayBeEmpty(path: string): boolean {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return false;
  const names = readdirSync(path);
  return names.includes('.flotilla-filling') || names.every((name) => name === 'lost+found');
}

async function run(endpoint: string, argv: readonly string[], { code, what }: Failure): Promise<string> {
  const result = await runProgram(argv, { env: ctrEnvironment(endpoint) }).catch(errorMessageOf);
  if (typeof result !== 'string' && result.code === 0) return result.stdout;
  const reason = typeof result === 'string' ? result : result.stderr.trim();
  throw new OperatingError(code, `failed to ${what} with ctr, which comes with containerd: ${reason}`);
}
