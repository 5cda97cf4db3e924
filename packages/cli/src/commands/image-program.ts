/** The subcommands and flags of `flotilla image`. */
import type { Command } from 'commander';
import { withState } from './cluster-flags.ts';
import type { ImageFlags } from './image.ts';
import type { ProgramContext } from './program.ts';

export function addImageCommands(program: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const context = { env, signal, report: say };
  const load = () => import('./image.ts');
  const group = program.command('image').description('load, pull, list and remove images');
  withDirectory(group.command('load <file>'))
    .description(
      'load images from an archive written by docker save, podman save or skopeo; on a server, for all machines',
    )
    .option('--name <name>', 'name for an untagged image in the archive')
    .action(async (file: string, flags: ImageFlags & { name?: string }) => {
      for (const line of await (await load()).loadArchive(flags, file, context)) say(line);
    });
  withDirectory(group.command('pull <image>'))
    .description('pull an image from its registry')
    .option('--registries <file>', "mirrors, certificates and credentials, as in k3s's registries.yaml")
    .action(async (image: string, flags: ImageFlags) => {
      say(`pulled ${image}: ${await (await load()).pullImage(flags, image, signal)}`);
    });
  withDirectory(group.command('ls'))
    .description('list images')
    .action(async (flags: ImageFlags) => say(await (await load()).listImages(flags, context)));
  withDirectory(group.command('rm <images...>'))
    .description('remove images and all their tags; running containers are not affected')
    .action(async (images: string[], flags: ImageFlags) => {
      await (await load()).removeImages(flags, images, context);
      for (const image of images) say(`removed ${image}`);
    });
}

function withDirectory(command: Command): Command {
  return withState(command).option('--image-dir <directory>', "image store directory (default: the kubelet's)");
}
