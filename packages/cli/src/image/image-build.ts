/**
 * Implements `flotilla image build` and `flotilla image prune`. A build puts the image into the store that the nodes
 * use, and restarts the workloads that use its tags.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { adminKubeconfig } from '@flotilla/cluster';
import { OperatingError, errorMessageOf, systemClock } from '@flotilla/base';
import { readFileBytes, readStandardInput } from '@flotilla/base/text-file';
import { type BuildRequest, type BuiltImage, build, pruneBuildCache } from '@flotilla/oci/build';
import { runningClusters } from '../cluster-choice/choose-cluster.ts';
import { confirmLoss } from '../terminal/ask.ts';
import {
  type ImageContext,
  type ImageFlags,
  adoptShared,
  formatMegabytes,
  publishImages,
  findServerContext,
  withImages,
  withLogin,
  withRegistries,
} from './image.ts';

export interface BuildFlags extends ImageFlags, Pick<BuildRequest, 'target' | 'platform' | 'pull' | 'network'> {
  readonly tag?: readonly string[];
  readonly file?: string;
  readonly buildArg?: readonly string[];
  readonly label?: readonly string[];
  readonly secret?: readonly string[];
  readonly cache: boolean;
  readonly quiet?: boolean;
  readonly progress?: string;
  readonly iidfile?: string;
}

export async function runBuild(directory: string, flags: BuildFlags, given: ImageContext): Promise<void> {
  const isQuiet = flags.quiet === true || flags.progress === 'quiet';
  const context = isQuiet || flags.progress === 'none' ? { ...given, report() {} } : given;
  // As with Docker, a failed build leaves no ID of an earlier image behind.
  if (flags.iidfile !== undefined) rmSync(flags.iidfile, { force: true });
  const request = await createBuildRequest(directory, flags, context.env);
  const { tags } = request;
  const image = await buildImage(flags, request, context);
  if (flags.iidfile !== undefined) writeFileSync(flags.iidfile, image.id);
  if (isQuiet) given.report(image.id);
  const server = findServerContext(flags, context);
  if (!server && tags.length > 0 && image.names.every((name) => name.endsWith(':latest')))
    context.report(
      'pods pull the tag latest from a registry by default: use another tag, or imagePullPolicy: IfNotPresent',
    );
  for (const kubeconfig of tags.length > 0 ? clustersWithImage(flags, context) : []) {
    const { restartImageUsers } = await import('./image-rollout.ts');
    await restartImageUsers(image, { kubeconfig, isShared: server !== undefined, report: context.report });
  }
}

/**
 * Converts the flags of `image build` into a build request, and reads the build's secrets.
 * @throws OperatingError `INVALID_OPTIONS` if a `--secret` is malformed or cannot be read
 */
export async function createBuildRequest(
  directory: string,
  flags: BuildFlags,
  env: ImageContext['env'],
): Promise<BuildRequest> {
  const { tag: tags = [], file, buildArg = [], label = [], secret = [] } = flags;
  return {
    ...flags,
    context: directory,
    ...(file === '-' ? { dockerfileText: await readStandardInput() } : { dockerfile: file }),
    tags,
    args: parsePairs(buildArg, env),
    labels: parsePairs(
      label.map((one) => (one.includes('=') ? one : `${one}=`)),
      {},
    ),
    secrets: Object.fromEntries(secret.map((one) => readSecret(one, env))),
    noCache: !flags.cache,
  };
}

/** Returns the kubeconfigs of the running clusters whose nodes can use an image that is built with these flags. */
export function clustersWithImage(flags: ImageFlags, context: ImageContext): readonly string[] {
  const server = findServerContext(flags, context);
  if (server) return [adminKubeconfig(server.state)];
  // Nodes use only the default image store, so an image built into another `--image-dir` affects no cluster.
  if (flags.imageDir !== undefined) return [];
  return runningClusters({ ...flags, env: context.env }).map(({ kubeconfig }) => kubeconfig);
}

/**
 * Builds an image into this machine's image store. On a server, it also shares the image with all machines of the
 * cluster.
 */
export function buildImage(flags: ImageFlags, request: BuildRequest, context: ImageContext): Promise<BuiltImage> {
  const { report, signal } = context;
  const server = findServerContext(flags, context);
  return withImages(withRegistries(flags, context), async (library) => {
    const image = await build(request, {
      library,
      async provideImage(name, { pull }) {
        if (await adoptShared(server, library, name)) return;
        if (pull || !library.find(name)) await withLogin(name, (auth) => library.pull(name, { auth, signal }));
      },
      async openRunner() {
        const { openBuildSandbox } = await import('@flotilla/local-cluster/build-sandbox');
        return openBuildSandbox({ clock: systemClock, report });
      },
      report,
      clock: systemClock,
      signal,
    });
    const lines = request.tags.length === 0 ? [] : await publishImages(flags, context, { library, names: image.names });
    for (const line of lines) report(`built ${line}`);
    return image;
  });
}

/**
 * Empties the build cache and removes unused untagged images, or with `all` every unused image. Returns the size of the
 * freed layers, formatted in megabytes.
 * @throws OperatingError `NOT_CONFIRMED` unless the user confirms the removal of built or loaded images that have a tag
 */
export function pruneImages(
  flags: ImageFlags & { readonly all?: boolean; readonly yes?: boolean },
  { report }: ImageContext,
): Promise<string> {
  return withImages(flags, async ({ store, list }) => {
    const listUnused = () =>
      list().filter(({ pinned, repo_tags: tags }) => !pinned && (flags.all === true || tags.length === 0));
    const chosen = listUnused();
    const onlyCopies = chosen.flatMap(({ isLocal, repo_tags: tags }) => (isLocal === true ? tags : []));
    if (onlyCopies.length > 0) {
      const action = `remove these built or loaded images from every cluster on this machine (${onlyCopies.join(', ')})`;
      await confirmLoss({ action, yes: flags.yes });
    }
    const before = store.usedBytes();
    // Images may have been built or started while the question was open.
    const unused = listUnused().filter(({ id }) => chosen.some((one) => one.id === id));
    for (const name of unused.flatMap((image) => [...image.repo_tags, ...image.repo_digests])) {
      store.forget(name);
      report(`removed ${name}`);
    }
    await pruneBuildCache(store);
    return formatMegabytes(Math.max(0, before - store.usedBytes()));
  });
}

/**
 * Parses `NAME=VALUE` strings into a record. A name without a value takes its value from `fallback`, or is omitted if
 * `fallback` has none.
 */
function parsePairs(pairs: readonly string[], fallback: ImageContext['env']): Record<string, string> {
  return Object.fromEntries(
    pairs.flatMap((pair) => {
      const [name = '', value = fallback[name]] = pair.split(/=(.*)/s);
      return value === undefined ? [] : [[name, value]];
    }),
  );
}

/**
 * Reads the secret that a `--secret` flag describes, and returns its ID and contents. As in Docker, an ID without `src`
 * or `env` names an environment variable if that is set, and otherwise a file.
 */
function readSecret(flag: string, env: ImageContext['env']): readonly [string, Uint8Array] {
  const fail = (why: string, cause?: unknown): OperatingError =>
    new OperatingError('INVALID_OPTIONS', `--secret: ${why}`, { cause });
  const { id, type, source, src = source, env: named, ...others } = parsePairs(flag.split(','), {});
  if (id === undefined || Object.keys(others).length > 0 || !['file', 'env', undefined].includes(type))
    throw fail('write id=NAME,src=FILE or id=NAME,env=VARIABLE');
  const isVariable = type === 'env' || (type === undefined && src === undefined && env[id] !== undefined);
  const variable = named ?? (isVariable ? (src ?? id) : undefined);
  if (variable !== undefined) {
    const value = env[variable];
    if (value === undefined) throw fail(`the variable ${variable} is not set`);
    return [id, Buffer.from(value)];
  }
  try {
    return [id, readFileBytes(src ?? id)];
  } catch (error) {
    throw fail(errorMessageOf(error), error);
  }
}
