/** Implements `flotilla compose build`, and the image builds that `up` and `watch` run. */
import { resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { type Project, readSecretOrConfig, resolveServiceImage, selectServices } from '../../project/loader/project.ts';
import { inBuildOrder, resolveImageContexts, checkBuild } from '../../project/translation/build.ts';
import { buildWarnings } from '../../project/translation/translate.ts';
import type { BuildRequest, BuiltImage } from '@flotilla/oci/build';
import { type Invocation, loadInvokedProject } from '../session/load.ts';

/** The image store of the chosen cluster. */
export interface Images {
  /** Returns the ID of the named image, or undefined if the store does not have it. */
  readonly idOf: (image: string) => Promise<string | undefined>;
  readonly build: (request: BuildRequest, report: (line: string) => void) => Promise<Pick<BuiltImage, 'id'>>;
  /** Returns the ID and the digest that an image has in its registry. A dry run, which contacts none, lacks it. */
  readonly locate?: (image: string) => Promise<{ readonly id: string; readonly digest: string }>;
  /** Set only in a dry run: the images that would have been built or pulled so far. */
  readonly simulated?: Set<string>;
}

export interface BuildFlags {
  readonly buildArg?: readonly string[];
  /** Whether to use the build cache. `--no-cache` sets it to false. */
  readonly cache?: boolean;
  readonly pull?: boolean | undefined;
  readonly quiet?: boolean;
  readonly withDependencies?: boolean;
}

/** Runs `compose build`, and returns the project with the services that were selected. */
export async function build(invocation: Invocation, flags: BuildFlags, images: Images): Promise<Project> {
  const loaded = await loadInvokedProject(invocation, { startsServices: false });
  const dependencies = flags.withDependencies === true;
  const project = selectServices(loaded, invocation.services, { dependencies });
  for (const warning of buildWarnings(project)) invocation.report(`warning: ${warning}`);
  const quiet = flags.quiet ?? invocation.projectFlags.progress === 'quiet';
  const { print, report } = invocation;
  const ids = await ensureImages(project, { ...flags, quiet, when: 'always', images, print, report });
  if (ids.size === 0) invocation.report('warning: no service has a build section');
  return project;
}

interface EnsureOptions extends BuildFlags {
  readonly when: 'always' | 'missing' | 'never';
  readonly images: Images;
  /** Prints the steps of a build, which Docker Compose writes to standard output. */
  readonly print: (line: string) => void;
  readonly report: (line: string) => void;
}

/**
 * Builds the services' images as `options.when` requires. Returns the image ID, by service name, for each service whose
 * image is built by this project and is present in the image store.
 */
export async function ensureImages(project: Project, options: EnsureOptions): Promise<ReadonlyMap<string, string>> {
  const { when, images } = options;
  const report = options.quiet ? () => undefined : options.report;
  const all = { ...project, services: { ...project.services, ...project.disabledServices } };
  for (const name of inBuildOrder(project)) {
    const service = all.services[name];
    if (!service?.build || when === 'never') continue;
    const image = resolveServiceImage(all, name);
    if (when === 'always' || service.pull_policy === 'build' || (await images.idOf(image)) === undefined) {
      checkBuild(all, name);
      report(` Image ${image}  Building`);
      const request = requestOf(all, name, options);
      await (options.quiet ? buildQuietly(request, options) : images.build(request, options.print));
      report(` Image ${image}  Built`);
    }
  }
  // Look up IDs by image rather than by `build` section, because one service (such as a worker) often runs the image
  // that another service builds.
  const built = Object.entries(all.services).flatMap(([name, { build }]) =>
    build ? resolveServiceImage(all, name) : [],
  );
  const ids = new Map<string, string>();
  for (const name of Object.keys(project.services)) {
    const id = built.includes(resolveServiceImage(project, name))
      ? await images.idOf(resolveServiceImage(project, name))
      : undefined;
    if (id !== undefined) ids.set(name, id);
  }
  return ids;
}

const failureMaxLines = 50;

/**
 * Builds an image without printing progress. Only warnings are printed and, if the build fails, the last lines of the
 * failed step.
 */
async function buildQuietly(request: BuildRequest, { images, report }: EnsureOptions): Promise<void> {
  let step: string[] = [];
  try {
    await images.build(request, (line) => {
      if (line.startsWith('WARNING:')) report(line);
      else step = line === '' ? [] : [...step.slice(1 - failureMaxLines), line];
    });
  } catch (error) {
    for (const line of step) report(line);
    throw error;
  }
}

function requestOf(project: Project, name: string, flags: BuildFlags): BuildRequest {
  const { context = '', dockerfile, secrets = [], tags = [], ...rest } = project.services[name]?.build ?? {};
  if (!context.startsWith('/'))
    throw new OperatingError(
      'COMPOSE_INVALID',
      `service ${name}: can't build from ${context}; clone it, and give its path`,
    );
  const fromFlags = (flags.buildArg ?? []).map((arg) => {
    const [key = '', ...value] = arg.split('=');
    return [key, value.length > 0 ? value.join('=') : project.environment.get(key)] as const;
  });
  const args = [...Object.entries(rest.args ?? {}), ...fromFlags].filter(
    (arg): arg is [string, string] => typeof arg[1] === 'string',
  );
  return {
    context,
    dockerfile: dockerfile && resolve(context, dockerfile),
    dockerfileText: rest.dockerfile_inline,
    tags: [resolveServiceImage(project, name), ...tags],
    target: rest.target || undefined,
    args: Object.fromEntries(args),
    labels: rest.labels,
    ...(rest.additional_contexts && { imageContexts: resolveImageContexts(project, name) }),
    secrets: Object.fromEntries(
      secrets.map(({ source, target = source }) => [target, readSecretOrConfig(project, 'secrets', source)]),
    ),
    // `no_cache_filter` disables the cache for the whole build, because the builder cannot disable it for individual
    // stages.
    noCache: flags.cache === false || Boolean(rest.no_cache_filter?.length) || rest.no_cache,
    ...(rest.network === 'none' && { network: 'none' }),
    pull: flags.pull ?? rest.pull,
  };
}
