/** Builds an image from a Dockerfile, into the image store. */
import { rmSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { type Clock, OperatingError, endAll } from '@flotilla/base';
import { formatImageName, parseTag } from '../format/image-name.ts';
import { sha256Digest } from '../format/manifest.ts';
import { type ImageLibrary, platform } from '../image-library.ts';
import { createUnpacker } from '../layers/unpacking.ts';
import { blobDigestsOf, findDamagedLayers } from '../store/image-store.ts';
import { type Dockerfile, type StageSource, parseDockerfile } from './dockerfile/parser.ts';
import { instructionError } from './dockerfile/words.ts';
import { memoize, openContext, readBuildFile } from './files/context.ts';
import { parseIgnoreRules } from './files/patterns.ts';
import { instructionWords } from './instructions/config.ts';
import { isProxyArg } from './instructions/run.ts';
import type { StepRunner } from './instructions/step-runner.ts';
import { type StepProgress, createProgress } from './progress.ts';
import { type BuildCache, openBuildCache } from './stage/cache.ts';
import { type ContainerSnapshot, stageOfSnapshot } from './stage/snapshot.ts';
import { type Stage, describeStage, splitAssignment, stageOfImage } from './stage/stage.ts';
import { buildStage, checkPlatform } from './stages.ts';

export interface BuildRequest {
  /** The directory of the build context. */
  readonly context: string;
  /** The path of the Dockerfile. Default: `Dockerfile` in the context directory. */
  readonly dockerfile?: string | undefined;
  /** The Dockerfile's content. If set, it is used instead of reading the file. */
  readonly dockerfileText?: string | undefined;
  /** The tags for the built image. If there are none, the image is named by its digest. */
  readonly tags: readonly string[];
  /** Default: the last stage. */
  readonly target?: string | undefined;
  readonly args?: Readonly<Record<string, string>> | undefined;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  readonly secrets?: Readonly<Record<string, Uint8Array>> | undefined;
  /** The images that names in `FROM` and `--from` stand for. `pull` does not apply to a local image. */
  readonly imageContexts?: ReadonlyMap<string, { readonly image: string; readonly isLocal: boolean }> | undefined;
  /** The target platform, such as `linux/amd64`. It must match this machine, because cross-builds are not supported. */
  readonly platform?: string | undefined;
  readonly noCache?: boolean | undefined;
  /** Pulls base images even if the store has them. */
  readonly pull?: boolean | undefined;
  readonly network?: 'default' | 'none' | undefined;
  /** A container of the Dockerfile's only base image, whose changes are applied before the instructions. */
  readonly snapshot?: ContainerSnapshot | undefined;
}

export interface BuildOptions {
  readonly library: ImageLibrary;
  /**
   * Ensures that the image library has the named image, pulling it if necessary.
   * @param pull if true, pulls the image even if the library already has it
   */
  provideImage(name: string, options: { readonly pull: boolean }): Promise<void>;
  /**
   * Opens the sandbox for RUN instructions. Called at the first RUN that is not cached; the build closes the runner.
   */
  openRunner(): Promise<StepRunner>;
  readonly report: (line: string) => void;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface BuiltImage {
  /** The image ID, which is the digest of its config. */
  readonly id: string;
  /** The canonical references under which the image was stored. */
  readonly names: readonly string[];
}

/**
 * Builds an image from a Dockerfile and adds it to the image store.
 * @throws OperatingError `BUILD_FAILED` if the build fails, with the Dockerfile line in the message;
 *   `IMAGE_NAME_INVALID` if a tag is invalid
 */
export async function build(request: BuildRequest, options: BuildOptions): Promise<BuiltImage> {
  const { library, report, clock, signal } = options;
  const tags = request.tags.map((tag) => formatImageName(parseTag(tag)));
  if (request.platform !== undefined) checkPlatform(request.platform, { platform });
  const { dockerfile, context } = readSources(request);
  const target = targetOf(dockerfile, request.target);
  const givenArgs = new Map(Object.entries(request.args ?? {}));
  for (const warning of dockerfile.warnings) report(`WARNING: ${warning}`);
  for (const name of undeclaredArgs(dockerfile, givenArgs)) report(`WARNING: the Dockerfile has no ARG ${name}`);
  const steps = createProgress(report, clock);
  const { beginStep } = steps;
  const cache = openBuildCache(library.store);
  let runner: StepRunner | undefined;
  const sandbox = memoize(async () => {
    runner = await options.openRunner();
    const { users } = runner;
    return {
      runner,
      unpacker: createUnpacker({ store: library.store, users, recordsOwners: !users.hasOtherUsers, clock }),
    };
  });
  try {
    const stage = await buildStage(target, {
      dockerfile,
      context,
      cache,
      platform,
      givenArgs,
      secrets: new Map(Object.entries(request.secrets ?? {})),
      network: request.network ?? 'default',
      noCache: request.noCache ?? false,
      sandbox,
      download: (url) => library.download(url, signal),
      async findImage(written) {
        const { image: name = written, isLocal } =
          request.imageContexts?.get(written) ?? request.imageContexts?.get(written.replace(/:latest$/, '')) ?? {};
        const progress = beginStep(`FROM ${name}`);
        await discardDamagedLayers(library, name);
        await options.provideImage(name, { pull: request.pull === true && !isLocal });
        const stored = library.find(name)?.stored;
        if (stored) cache.hold({ blobs: blobDigestsOf(stored.manifest) });
        if (!stored?.manifest.layers.every(library.store.hasBlob))
          throw instructionError(`the image ${name} was removed during the build`);
        progress.done();
        const base = stageOfImage(library.store, stored, platform);
        const created = new Date(clock.wallMs()).toISOString();
        return request.snapshot ? stageOfSnapshot(request.snapshot, { image: base, cache, created }) : base;
      },
      beginStep,
      clock,
      signal,
    });
    const labels = { ...stage.config.Labels, ...request.labels };
    if (Object.keys(labels).length > 0) stage.config = { ...stage.config, Labels: labels };
    return await commit(stage, { ...options, tags, cache, progress: beginStep('exporting to image') });
  } finally {
    steps.close();
    await endAll([() => runner?.close(), () => cache.close()]);
  }
}

function failure(message: string, cause?: unknown): OperatingError {
  return new OperatingError('BUILD_FAILED', message, { cause });
}

/**
 * Paths that are always excluded from the build context, because they contain a cluster's private keys: the user's
 * state directory, and `.flotilla`, where a development build may have left its state.
 */
const clusterState = ['**/.flotilla', '**/.local/state/flotilla'];

function readSources({ context, dockerfile: path = join(context, 'Dockerfile'), dockerfileText }: BuildRequest) {
  if (statSync(context, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw failure(`the build context ${context} is not a directory`);
  const text = dockerfileText ?? readBuildFile(path, context);
  if (text === undefined) throw failure(`there is no ${path}: name the Dockerfile with --file`);
  const ignored =
    readBuildFile(`${path}.dockerignore`, context) ?? readBuildFile(join(context, '.dockerignore'), context);
  return {
    dockerfile: parseDockerfile(text, relative('', path).startsWith('..') ? path : relative('', path)),
    context: openContext(context, parseIgnoreRules([...(ignored?.split(/[\r\n]/) ?? []), ...clusterState])),
  };
}

function targetOf({ stages }: Dockerfile, name = ''): StageSource {
  const target = name === '' ? stages.at(-1) : stages.find((stage) => stage.name === name.toLowerCase());
  if (target) return target;
  const names = stages.flatMap((stage) => stage.name ?? []);
  throw failure(`target stage "${name}" could not be found; the named stages are: ${names.join(', ') || 'none'}`);
}

function undeclaredArgs({ globals, stages }: Dockerfile, given: ReadonlyMap<string, string>): readonly string[] {
  const declared = [...globals, ...stages.flatMap(({ instructions }) => instructions)]
    .filter(({ keyword }) => keyword === 'ARG')
    .flatMap(instructionWords)
    .map((word) => splitAssignment(word)[0]);
  return [...given.keys()].filter((name) => !declared.includes(name) && !isProxyArg(name));
}

interface CommitOptions extends Pick<BuildOptions, 'library' | 'clock'> {
  readonly tags: readonly string[];
  readonly cache: BuildCache;
  readonly progress: StepProgress;
}

async function commit(stage: Stage, { library, tags, cache, progress, clock }: CommitOptions): Promise<BuiltImage> {
  const { store } = library;
  const { image, configBytes, manifestBytes } = describeStage(stage, platform);
  const { id, manifest } = image;
  const digest = sha256Digest(manifestBytes);
  cache.hold({ blobs: [id, digest] });
  await Promise.all([store.writeBlob(configBytes), store.writeBlob(manifestBytes)]);
  progress.log(`writing image ${id}`);
  const size = [manifest.config, ...manifest.layers].reduce((sum, blob) => sum + blob.size, 0);
  const names = tags.length > 0 ? tags : [`localhost/untagged@${digest}`];
  for (const name of names) {
    await store.name({ name, id, manifest: digest, size, isPulled: false, createdAtMs: clock.wallMs() });
    progress.log(`naming to ${name}`);
  }
  progress.done();
  return { id, names };
}

/** A step would copy damaged bytes into a new layer. Without the layer, the image counts as absent and is pulled again. */
async function discardDamagedLayers({ store, find }: ImageLibrary, name: string): Promise<void> {
  const manifest = find(name)?.stored.manifest;
  for (const digest of manifest ? await findDamagedLayers(store, manifest) : [])
    rmSync(store.blobPath(digest), { force: true });
}
