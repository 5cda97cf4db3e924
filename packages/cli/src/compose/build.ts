/** `flotilla compose build`, and the builds of `up` and `watch`. */
import { resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
import {
  type Project,
  contentOf,
  imageOf,
  inDependencyOrder,
  selectServices,
  buildWarnings,
} from '@flotilla/compose/project';
import type { BuildRequest } from '@flotilla/oci/build';
import { type Invocation, projectOf } from './load.ts';

/** The image store of the chosen cluster. */
export interface Images {
  /** Undefined if there is no such image. */
  readonly idOf: (image: string) => Promise<string | undefined>;
  readonly build: (request: BuildRequest, report: (line: string) => void) => Promise<{ readonly id: string }>;
}

export interface BuildFlags {
  readonly buildArg?: readonly string[];
  /** False for `--no-cache`. */
  readonly cache?: boolean;
  readonly pull?: boolean | undefined;
  readonly quiet?: boolean;
  readonly withDependencies?: boolean;
}

export async function build(invocation: Invocation, flags: BuildFlags, images: Images): Promise<void> {
  const dependencies = flags.withDependencies === true;
  const project = selectServices(await projectOf(invocation), invocation.services, { dependencies });
  for (const warning of buildWarnings(project)) invocation.report(`warning: ${warning}`);
  const ids = await ensureImages(project, { ...flags, when: 'always', images, report: invocation.report });
  if (ids.size === 0) invocation.report('warning: no service has a build');
}

interface EnsureOptions extends BuildFlags {
  readonly when: 'always' | 'missing' | 'never';
  readonly images: Images;
  readonly report: (line: string) => void;
}

/** @returns the image ID of each service that has a `build` and an image here */
export async function ensureImages(project: Project, options: EnsureOptions): Promise<ReadonlyMap<string, string>> {
  const { when, images } = options;
  const report = options.quiet ? () => undefined : options.report;
  const ids = new Map<string, string>();
  for (const [name, service] of inDependencyOrder(project)) {
    if (!service.build) continue;
    const image = imageOf(project, name);
    const isForced = when === 'always' || (when === 'missing' && service.pull_policy === 'build');
    let id = isForced ? undefined : await images.idOf(image);
    if (id === undefined && when !== 'never') {
      report(` Image ${image}  Building`);
      ({ id } = await images.build(requestOf(project, name, options), report));
      report(` Image ${image}  Built`);
    }
    if (id !== undefined) ids.set(name, id);
  }
  return ids;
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
    tags: [imageOf(project, name), ...tags],
    target: rest.target || undefined,
    args: Object.fromEntries(args),
    labels: rest.labels,
    secrets: Object.fromEntries(
      secrets.map(({ source, target = source }) => [target, contentOf(project, 'secrets', source)]),
    ),
    noCache: flags.cache === false || rest.no_cache,
    pull: flags.pull ?? rest.pull,
  };
}
