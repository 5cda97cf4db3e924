/** Represents a stage of a build: an image that the stage's instructions modify one after the other. */
import { readFileSync } from 'node:fs';
// oxlint-disable-next-line flotilla/bounded-read -- the size is checked before the file is read
import { text } from 'node:stream/consumers';
import { assert, isRecord } from '@flotilla/base';
import { parseImageConfig } from '../../format/image-config.ts';
import type { Accounts } from '../../format/image-user.ts';
import {
  type Platform,
  configTypes,
  sha256Digest,
  manifestTypes,
  parseDocument,
  parseManifest,
} from '../../format/manifest.ts';
import { detectLayerMediaType } from '../../layers/streams.ts';
import { type ImageStore, type StoredImage, storedImage } from '../../store/image-store.ts';
import type { BuildCache, Layer } from './cache.ts';
import { instructionError } from '../dockerfile/words.ts';
import { applyListing, readContent } from '../files/archives.ts';
import { type FileNode, newDirectory, resolveInTree } from '../files/tree.ts';

/**
 * The `config` field of an image's config document, with Docker's extensions. Fields that are not listed here are
 * passed through unchanged.
 */
export interface RunConfig {
  readonly User?: string;
  readonly Env?: readonly string[];
  readonly WorkingDir?: string;
  readonly Entrypoint?: readonly string[] | undefined;
  readonly Cmd?: readonly string[] | undefined;
  readonly Shell?: readonly string[];
  readonly Labels?: Readonly<Record<string, string>>;
  readonly ExposedPorts?: Readonly<Record<string, object>>;
  readonly Volumes?: Readonly<Record<string, object>>;
  readonly StopSignal?: string;
  readonly Healthcheck?: object;
  readonly OnBuild?: readonly string[] | undefined;
}

export interface Stage {
  layers: readonly Layer[];
  config: RunConfig;
  history: readonly unknown[];
  author: string | undefined;
  /**
   * The image's creation time. It is the time at which the last layer was built, so that a fully cached build produces
   * the same image.
   */
  created: string | undefined;
  /** The build arguments in scope that have a value. */
  args: ReadonlyMap<string, string>;
  /**
   * True once the stage has its own CMD. Until then, an ENTRYPOINT instruction discards the CMD inherited from the base
   * image.
   */
  hasOwnCommand: boolean;
  /** The stage's file tree, which is loaded lazily and currently reflects the first `layerCount` layers. */
  readonly files: { readonly root: FileNode; layerCount: number };
}

const defaultPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/**
 * Creates a build stage.
 * @param base the stage or image to inherit from. Default: nothing, as with `FROM scratch`.
 */
export function newStage(base: Partial<Stage> = {}): Stage {
  const { layers = [], config = {}, history = [], author, created, args = new Map() } = base;
  const hasPath = parseImageEnvironment(config).has('PATH');
  return {
    layers,
    config: hasPath ? config : { ...config, Env: [`PATH=${defaultPath}`, ...(config.Env ?? [])] },
    history,
    author,
    created,
    args,
    hasOwnCommand: false,
    files: { root: newDirectory(), layerCount: 0 },
  };
}

/**
 * Creates a build stage from an image in the store, for use as a base or as a source of `--from`.
 * @throws OperatingError `INSTRUCTION_FAILED` if the image is for another architecture
 */
export function stageOfImage(store: ImageStore, { manifest, config: parsed }: StoredImage, platform: Platform): Stage {
  const document = parseDocument(readFileSync(store.blobPath(manifest.config.digest)), 'config');
  const { config, history, author, created, architecture } = document;
  const runnable = [platform.architecture, ...(platform.architecture === 'amd64' ? ['386'] : [])];
  if (typeof architecture === 'string' && architecture !== '' && !runnable.includes(architecture))
    throw instructionError(`the image is for ${architecture}, but this machine builds for ${platform.architecture}`);
  const layers = manifest.layers.map(({ digest, size }, index) => {
    return {
      mediaType: detectLayerMediaType(store.blobPath(digest)),
      digest,
      size,
      diffId: parsed.diffIds[index] ?? '',
    };
  });
  // Drop null fields, which tools written in Go emit for unset values.
  const fields = Object.entries(isRecord(config) ? config : {}).filter(([, value]) => value !== null);
  return newStage({
    layers,
    config: { ...Object.fromEntries(fields), Env: parsed.environment },
    history: Array.isArray(history) && history.length > 0 ? history : layers.map(() => ({})),
    author: typeof author === 'string' ? author : undefined,
    created: typeof created === 'string' ? created : undefined,
  });
}

export function parseImageEnvironment({ Env = [] }: RunConfig): Map<string, string> {
  return new Map(Env.map(splitAssignment).map(([name, value = '']) => [name, value]));
}

/** Splits `NAME=VALUE` at the first `=`. The value is undefined if there is no `=`. */
export function splitAssignment(text: string): readonly [name: string, value: string | undefined] {
  const equals = text.indexOf('=');
  return equals === -1 ? [text, undefined] : [text.slice(0, equals), text.slice(equals + 1)];
}

/**
 * Returns the variables that a stage's instructions can expand. As in BuildKit, the later of an ENV and an ARG of the
 * same name wins: arguments override the environment here, and ENV removes the argument.
 */
export function stageVariables({ args, config }: Stage): Map<string, string> {
  return new Map([...parseImageEnvironment(config), ...args]);
}

export async function loadStageFiles({ files, layers }: Stage, cache: BuildCache): Promise<FileNode> {
  for (const layer of layers.slice(files.layerCount)) applyListing(files.root, await cache.listingOf(layer));
  files.layerCount = layers.length;
  return files.root;
}

const accountsMaxBytes = 16 << 20;

export async function readAccounts(root: FileNode): Promise<Accounts> {
  const read = async (path: string): Promise<string> => {
    const content = resolveInTree(root, path).node?.content;
    return content && content.size <= accountsMaxBytes ? text(readContent(content)) : '';
  };
  return { passwd: await read('etc/passwd'), group: await read('etc/group') };
}

/** Returns the manifest and config of the image that the stage currently represents. */
export function describeStage({ layers, config, history, author, created }: Stage, platform: Platform) {
  const rootfs = { type: 'layers', diff_ids: layers.map(({ diffId }) => diffId) };
  const configBytes = Buffer.from(JSON.stringify({ created, author, ...platform, config, rootfs, history }));
  const manifest = {
    schemaVersion: 2,
    mediaType: manifestTypes[0],
    config: { mediaType: configTypes[0], digest: sha256Digest(configBytes), size: configBytes.length },
    layers: layers.map(({ mediaType, digest, size }) => ({ mediaType, digest, size })),
  };
  const manifestBytes = Buffer.from(JSON.stringify(manifest));
  // Parse the manifest again, because the parser rejects an image that no node could run, such as one with too many
  // layers.
  const parsed = parseManifest(manifestBytes);
  assert('config' in parsed, 'it is no index');
  return { image: storedImage(parsed, parseImageConfig(configBytes)), configBytes, manifestBytes };
}
