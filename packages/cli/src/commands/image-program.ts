/** The subcommands and flags of `flotilla image`. */
import type { Command } from 'commander';
import type { ImageFlags } from './image.ts';
import type { ProgramContext } from './program.ts';

export function addImageCommands(program: Command, { screen, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('./image.ts');
  const group = program
    .command('image')
    .description('load, pull, list and remove the images that the nodes of this machine share');
  withDirectory(group.command('load <file>'))
    .description('take images from a file that docker save, podman save or skopeo wrote')
    .option('--name <name>', 'what to call an image that the file has no name for')
    .action(async (file: string, flags: ImageFlags & { name?: string }) => {
      for (const name of await (await load()).loadArchive(flags, file)) say(`loaded ${name}`);
    });
  withDirectory(group.command('pull <image>'))
    .description('download an image from its registry')
    .option('--registries <file>', "mirrors, certificates and credentials, as in k3s's registries.yaml")
    .action(async (image: string, flags: ImageFlags) => {
      say(`pulled ${image}: ${await (await load()).pullImage(flags, image, signal)}`);
    });
  withDirectory(group.command('ls'))
    .description('show the images')
    .action(async (flags: ImageFlags) => say(await (await load()).listImages(flags)));
  withDirectory(group.command('rm <images...>'))
    .description('remove images with all of their names; containers that run keep theirs')
    .action(async (images: string[], flags: ImageFlags) => {
      await (await load()).removeImages(flags, images);
      for (const image of images) say(`removed ${image}`);
    });
}

function withDirectory(command: Command): Command {
  return command.option('--image-dir <directory>', "where they are kept (default: the kubelet's directory)");
}
