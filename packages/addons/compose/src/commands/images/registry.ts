/** Implements `flotilla compose pull` and `flotilla compose push`. */
import { OperatingError, explainsItself, shellWord } from '@flotilla/base';
import { pullOnNodes } from '../../project/cluster/pulled-images.ts';
import { readState } from '../../project/cluster/project-state.ts';
import { selectServices } from '../../project/loader/project.ts';
import { isDryRun } from '../session/dry-run.ts';
import type { Images } from './build.ts';
import type { Invocation } from '../session/load.ts';
import { ensureNamespace } from './service-images.ts';
import type { Session } from '../session/session.ts';

/** The image store of the chosen cluster, with functions that pull images from registries and push images to them. */
export interface RegistryImages extends Images {
  readonly pull: (image: string) => Promise<unknown>;
  readonly remove: (image: string) => Promise<void>;
  readonly push: (image: string, report: (line: string) => void) => Promise<unknown>;
}

interface TransferFlags {
  readonly includeDeps?: boolean;
  readonly quiet?: boolean;
}

export interface PullFlags extends TransferFlags {
  readonly ignoreBuildable?: boolean;
  readonly ignorePullFailures?: boolean;
  readonly policy?: string;
}

export interface PushFlags extends TransferFlags {
  readonly ignorePushFailures?: boolean;
}

/** A compose invocation together with its loaded project. */
type Loaded = Invocation & Pick<Session, 'project'>;

/**
 * Pulls an image. With `isOptional`, it pulls the image only if it is missing. Returns false if the pull was skipped.
 */
type Puller = (image: string, options: { readonly isOptional: boolean }) => Promise<boolean>;

/**
 * Pulls the services' images into this machine's image store, which local clusters use. No cluster needs to be running.
 */
export function pullHere(invocation: Loaded, flags: PullFlags, images: RegistryImages): Promise<void> {
  return pull(invocation, flags, async (image, { isOptional }) => {
    if (isOptional && (await images.idOf(image)) !== undefined) return false;
    await images.pull(image);
    return true;
  });
}

/**
 * Makes the cluster's nodes pull the services' images. Each node pulls for its own platform and with its own
 * credentials.
 */
export async function pullInCluster(session: Session, flags: PullFlags): Promise<void> {
  if (isDryRun(session)) return pull(session, flags, () => Promise.resolve(true));
  const { signal } = session;
  await ensureNamespace(session);
  const state = await readState(session);
  return pull(session, flags, async (image, { isOptional }) => {
    await pullOnNodes(session, { image, policy: isOptional ? 'IfNotPresent' : 'Always', state, signal });
    return true;
  });
}

async function pull(invocation: Loaded, flags: PullFlags, puller: Puller): Promise<void> {
  const progress = flags.quiet ? () => undefined : invocation.report;
  const transfers = new Map<string, Transfer>();
  for (const [name, { image, build, pull_policy: own }] of selectedServices(invocation, flags)) {
    const policy = flags.policy ?? own;
    if (!image) progress(` Service ${name}  Skipped: it has no image to pull`);
    else if (policy === 'never' || policy === 'build')
      progress(` Image ${image}  Skipped: its pull_policy is ${policy}`);
    else if (build && flags.ignoreBuildable) progress(` Image ${image}  Skipped: it can be built`);
    else {
      // As in Docker Compose, the tag `latest` is always pulled.
      const isOptional = policy === 'missing' && /[:@][^/]*$/.test(image) && !image.endsWith(':latest');
      transfers.set(image, {
        run: async () => ((await puller(image, { isOptional })) ? 'Pulled' : 'Skipped: it is present'),
        advice: build && `\`compose build ${shellWord(name)}\` builds it, and --ignore-buildable skips it`,
      });
    }
  }
  await transferAll(invocation, transfers, { verb: 'pull', progress, ignoresFailures: flags.ignorePullFailures });
}

/**
 * Pushes the images of the services that have both `build` and `image`, as Docker Compose does. The additional tags in
 * `build.tags` are pushed too.
 */
export async function push(invocation: Loaded, flags: PushFlags, images: RegistryImages): Promise<void> {
  const progress = flags.quiet ? () => undefined : invocation.report;
  const transfers = new Map<string, Transfer>();
  for (const [name, { image, build }] of selectedServices(invocation, flags)) {
    if (!image || !build) progress(` Service ${name}  Skipped: it needs both build and image`);
    for (const tag of image && build ? [image, ...(build.tags ?? [])] : []) {
      const advice =
        (await images.idOf(tag)) === undefined ? `\`compose build ${shellWord(name)}\` builds it` : undefined;
      transfers.set(tag, { run: () => images.push(tag, progress).then(() => 'Pushed'), advice });
    }
  }
  await transferAll(invocation, transfers, { verb: 'push', progress, ignoresFailures: flags.ignorePushFailures });
}

function selectedServices({ project, services }: Loaded, { includeDeps = false }: TransferFlags) {
  return Object.entries(selectServices(project, services, { dependencies: includeDeps }).services);
}

interface Transfer {
  /** Pulls or pushes the image. Returns the outcome for the progress line, such as `Pulled`. */
  readonly run: () => Promise<string>;
  /** A hint that is appended to the error message if the transfer fails. */
  readonly advice: string | undefined;
}

interface TransferOptions {
  readonly verb: 'pull' | 'push';
  readonly progress: (line: string) => void;
  readonly ignoresFailures: boolean | undefined;
}

/** Pulls or pushes the images one after another. If one transfer fails, the remaining images are still transferred. */
async function transferAll(
  { report, signal }: Invocation,
  transfers: ReadonlyMap<string, Transfer>,
  { verb, progress, ignoresFailures }: TransferOptions,
): Promise<void> {
  const failed: string[] = [];
  for (const [image, { run, advice }] of transfers) {
    progress(` Image ${image}  ${verb === 'pull' ? 'Pulling' : 'Pushing'}`);
    try {
      progress(` Image ${image}  ${await run()}`);
    } catch (error) {
      if (signal.aborted || !explainsItself(error)) throw error;
      report(` Image ${image}  Failed: ${error.message}${advice === undefined ? '' : `; ${advice}`}`);
      failed.push(image);
    }
  }
  if (failed.length > 0 && !ignoresFailures)
    throw new OperatingError('COMPOSE_FAILED', `failed to ${verb} ${failed.join(', ')}`);
}
