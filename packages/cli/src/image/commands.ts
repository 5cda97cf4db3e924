/** Defines the `flotilla image` command, with its subcommands and flags. */
import { type Command, Option } from 'commander';
import { withState } from '../cluster-choice/cluster-flags.ts';
import type { BuildFlags } from './image-build.ts';
import type { ImageFlags } from './image.ts';
import type { ProgramContext } from '../terminal/context.ts';

export function defineImage(group: Command, { screen, env, signal, waits }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const context = { env, signal, waits, report: say };
  const load = () => import('./image.ts');
  const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];
  withRegistries(group.command('build <directory>'))
    .description('build an image from a Dockerfile, and restart the workloads that use its tag')
    .option('-t, --tag <name>', 'name of the image, such as web:dev; may be repeated', gather)
    .option('-f, --file <file>', 'path of the Dockerfile; - for standard input (default: DIRECTORY/Dockerfile)')
    .option('--target <stage>', 'stage to build (default: the last one)')
    .option('--build-arg <name=value>', 'set the value of an ARG; may be repeated', gather)
    .option('--secret <id=name,src=file>', 'secret for RUN --mount=type=secret, from src=FILE or env=VARIABLE', gather)
    .option('--label <name=value>', 'add a label to the image; may be repeated', gather)
    .option('--no-cache', "don't use the build cache")
    .option('--pull', 'pull the base images even if they are present')
    .addOption(new Option('--network <mode>', 'network mode for RUN instructions').choices(['default', 'none']))
    .option('--platform <platform>', "target platform, such as linux/amd64; only this machine's platform is supported")
    .option('-q, --quiet', "print only the image's ID")
    .addOption(
      new Option('--progress <type>', 'how to show the steps; auto and tty mean plain').choices([
        'auto',
        'plain',
        'tty',
        'quiet',
        'none',
      ]),
    )
    .option('--iidfile <file>', "write the image's ID to this file")
    .option('--load', 'has no effect: every build ends in the image store')
    .action(async (directory: string, flags: BuildFlags) =>
      (await import('./image-build.ts')).runBuild(directory, flags, context),
    );
  withDirectory(group.command('load <file>'))
    .description(
      'load images from an archive written by docker save, podman save or skopeo (- for standard input); on a server, also share them with all machines',
    )
    .option('--name <name>', 'name for an untagged image in the archive')
    .action(async (file: string, flags: ImageFlags & { name?: string }) => {
      for (const line of await (await load()).loadArchive(flags, file, context)) say(line);
    });
  withDirectory(group.command('save <images...>'))
    .description('write images to an archive that `flotilla image load` and `docker load` can read')
    .option('-o, --output <file>', 'archive file to write (default: standard output)')
    .action(async (images: string[], flags: ImageFlags & { output?: string }) =>
      (await load()).saveImages(flags, images, context),
    );
  withRegistries(group.command('pull <image>'))
    .description('pull an image from its registry')
    .action(async (image: string, flags: ImageFlags) => {
      say(`pulled ${image}: ${await (await load()).pullImage(flags, image, context)}`);
    });
  withRegistries(group.command('push <image>'))
    .description('push an image to its registry')
    .action(async (image: string, flags: ImageFlags) => {
      say(`pushed ${image}: ${await (await load()).pushImage(flags, image, context)}`);
    });
  withDirectory(group.command('tag <image> <name>'))
    .description('give an image another name')
    .action(async (image: string, name: string, flags: ImageFlags) => {
      for (const line of await (await load()).tagImage(flags, { image, name }, context)) say(`tagged ${line}`);
    });
  withDirectory(group.command('ls'))
    .description('list images')
    .action(async (flags: ImageFlags) => say(await (await load()).listImages(flags, context)));
  withDirectory(group.command('rm <images...>'))
    .description(
      'remove tags or images; an image is removed when you give its ID or its last tag; running containers are not affected',
    )
    .action(async (images: string[], flags: ImageFlags) => {
      await (await load()).removeImages(flags, images, context);
      for (const image of images) say(`removed ${image}`);
    });
  withDirectory(group.command('prune'))
    .description('empty the build cache, and remove untagged images and the layers that no image needs')
    .option('-a, --all', 'also remove the tagged images that no container uses')
    .option('-y, --yes', 'do not ask before removing tagged images that were built or loaded')
    .action(async (flags: ImageFlags & { all?: boolean; yes?: boolean }) => {
      const { pruneImages } = await import('./image-build.ts');
      say(`emptied the build cache, and freed ${await pruneImages(flags, context)} of layers`);
    });
}

function withRegistries(command: Command): Command {
  const help =
    "file with registry mirrors, certificates and credentials, in the format of k3s's registries.yaml (default: the cluster's file)";
  return withDirectory(command).option('--registries <file>', help);
}

function withDirectory(command: Command): Command {
  return withState(command).option(
    '--image-dir <directory>',
    "image store directory (default: the kubelet's image store)",
  );
}
