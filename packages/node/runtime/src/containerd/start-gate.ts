/** containerd attaches only to a container that runs. For `ContainerConfig.start_gate`, the image's shell therefore waits for the client. */
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, ImageService } from '@flotilla/cri';
import { readImageConfig } from './ctr.ts';

/** The subshell keeps `read` from setting a variable. */
const gateScript = '(read -r line); exec "$@"';

/** Returns the config with the shell in front of its program, if it asks for a gate. @throws OperatingError `INVALID_CONTAINER` */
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
  // Some shells drop the variables whose names they can't use, such as `discovery.type`.
  const variables = [...image.environment, ...envs.map(({ key, value }) => `${key}=${value}`)];
  const dropped = variables.filter((variable) => !/^[A-Za-z_]\w*=/.test(variable));
  const restore = dropped.length > 0 ? ['/usr/bin/env', '--', ...dropped] : [];
  return { ...config, command: ['/bin/sh', '-c', gateScript, 'sh'], args: [...restore, ...argv] };
}
