/**
 * Runs containerd's command-line tool `ctr` for operations that CRI does not offer. Only pods that request Docker's
 * handling of their image, such as its HEALTHCHECK and VOLUME, and the `flotilla compose` commands need these
 * operations.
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

/**
 * Describes how a failure of `ctr` is reported: `code` is the error code, and `what` completes the message "failed to
 * …".
 */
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

/**
 * Reads the HEALTHCHECK and VOLUME settings from an image's config.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the config cannot be read
 */
export async function readDockerSettings(
  endpoint: string,
  image: Image,
): Promise<Pick<Image, 'healthcheck' | 'volumes'>> {
  const failure = { code: 'IMAGE_PULL_FAILED', what: "read the image's HEALTHCHECK and VOLUME" };
  const { healthcheck, volumes } = await readImageConfig(endpoint, image, failure);
  return { healthcheck, volumes };
}

/** Reads an image's config from containerd's content store. The config's digest is the image ID. */
export async function readImageConfig(
  endpoint: string,
  { id }: Pick<Image, 'id'>,
  failure: Failure,
): Promise<ReturnType<typeof parseImageConfig>> {
  return parseImageConfig(Buffer.from(await runCtr(endpoint, ['content', 'get', id], failure)));
}

/**
 * Runs `ctr` and returns its standard output.
 * @throws OperatingError with the code `failure.code` if `ctr` fails
 */
export function runCtr(endpoint: string, args: readonly string[], failure: Failure): Promise<string> {
  return run(endpoint, ['ctr', ...args], failure);
}

/**
 * Copies the image's files into each empty volume that is mounted with `fills_from_image`, using the sandbox runtime's
 * `fill_volume` step. Each `subPath` must already be bind-mounted at a path that no container can change (see
 * `sub-path-pins.ts`), because this function follows symlinks.
 * @throws OperatingError `INVALID_CONTAINER` if the copy fails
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

/**
 * Returns true if a volume directory may still have to be filled from the image. This quick check spares most container
 * starts the cost of mounting the image. The `fill_volume` step makes the final decision, and treats
 * `.flotilla-filling` and `lost+found` in the same way.
 */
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
