/**
 * Implements `ContainerConfig.start_gate` on containerd, which delays a container's command until a client has
 * attached. containerd can attach only to a running container, so the image's shell is started first and waits for a
 * line on stdin.
 */
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, ImageService } from '@flotilla/cri';
import { readImageConfig } from './ctr.ts';

/**
 * A shell script that waits for one line on stdin and then executes the container's command. `read` runs in a subshell
 * so that it does not change the command's variables.
 */
const gateScript = '(read -r line); exec "$@"';

/**
 * If `start_gate` is set, returns the config with its command wrapped in a shell that waits for a line on stdin.
 * Otherwise returns the config unchanged.
 * @throws OperatingError `INVALID_CONTAINER` if the image's config cannot be read or there is no command
 */
export async function withStartGate(
  config: ContainerConfig,
  { endpoint, images }: { readonly endpoint: string; readonly images: ImageService },
): Promise<ContainerConfig> {
  if (config.start_gate !== true) return config;
  const { image: found } = await images.imageStatus({ image: config.image });
  const failure = { code: 'INVALID_CONTAINER', what: "read the image's ENTRYPOINT" };
  const image = await readImageConfig(endpoint, found ?? { id: config.image.image }, failure);
  const { command, args, envs } = config;
  const argv =
    command.length > 0 ? [...command, ...args] : [...image.entrypoint, ...(args.length > 0 ? args : image.command)];
  if (argv.length === 0)
    throw new OperatingError('INVALID_CONTAINER', 'no command specified: neither the pod nor the image has one');
  // Some shells drop environment variables whose names are not shell identifiers, such as `discovery.type`, so `env`
  // sets these variables again.
  const variables = [...image.environment, ...envs.map(({ key, value }) => `${key}=${value}`)];
  const dropped = variables.filter((variable) => !/^[A-Za-z_]\w*=/.test(variable));
  const restore = dropped.length > 0 ? ['/usr/bin/env', '--', ...dropped] : [];
  return { ...config, command: ['/bin/sh', '-c', gateScript, 'sh'], args: [...restore, ...argv] };
}
