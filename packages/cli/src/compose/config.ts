/**
 * Implements `flotilla compose config`, which prints the project's merged configuration, or lists its services, volumes
 * and other parts.
 */
import { createHash } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import {
  type Project,
  canonicalForm,
  listVariables,
  resolveServiceImage,
  selectServices,
  withoutUnusedResources,
} from '@flotilla/compose/project';
import { jsonText, printableLines, textTable } from '@flotilla/base';
import { type Invocation, loadInvokedProject } from '@flotilla/compose/commands/session/load';
import { yamlText } from '../terminal/yaml-text.ts';

const listings = {
  services: (project: Project) => Object.keys(project.services),
  volumes: (project: Project) => Object.keys(project.volumes),
  networks: (project: Project) => Object.keys(project.networks),
  images: (project: Project) => Object.keys(project.services).map((name) => resolveServiceImage(project, name)),
  models: (project: Project) => Object.values(project.models).map(({ model }) => model),
  profiles: ({ services, disabledServices }: Project) =>
    [...new Set(Object.values({ ...services, ...disabledServices }).flatMap(({ profiles = [] }) => profiles))].sort(),
  environment: (project: Project) => [...project.environment].map((variable) => variable.join('=')),
};

export interface ConfigFlags extends Partial<Record<keyof typeof listings, boolean>> {
  readonly format?: 'yaml' | 'json';
  readonly output?: string;
  readonly quiet?: boolean;
  readonly hash?: string;
  readonly consistency: boolean;
  readonly envResolution: boolean;
  readonly interpolate: boolean;
  readonly normalize: boolean;
  readonly pathResolution: boolean;
  readonly variables?: boolean;
}

export async function config(invocation: Invocation, flags: ConfigFlags): Promise<void> {
  const services = flags.hash === undefined || flags.hash === '*' ? invocation.services : flags.hash.split(',');
  const [, listing] = Object.entries(listings).find(([name]) => name in flags) ?? [];
  const listsVariables = flags.variables && !listing && flags.hash === undefined;
  const interpolates = flags.interpolate && !listsVariables;
  const loaded = await loadInvokedProject(
    { ...invocation, services },
    {
      checksConsistency: flags.consistency,
      readsEnvFiles: flags.envResolution,
      interpolates,
      normalizes: flags.normalize,
      resolvesPaths: flags.pathResolution,
    },
  );
  const selected = selectServices(loaded, services, { dependencies: flags.hash === undefined });
  // A variable can name a profile, a dependency or a volume, so without interpolation nothing is known to be unused.
  const whole = { ...loaded, services: { ...loaded.services, ...loaded.disabledServices } };
  const project = invocation.projectFlags.allResources || !interpolates ? selected : withoutUnusedResources(selected);
  if (flags.quiet) return;
  if (flags.hash !== undefined) {
    for (const name of Object.keys(project.services).sort())
      invocation.print(`${name} ${createHash('sha256').update(JSON.stringify(loaded.services[name])).digest('hex')}`);
    return;
  }
  if (listing)
    return listing(flags.services && !interpolates ? whole : project).forEach((line) =>
      invocation.print(printableLines(line)),
    );
  if (!interpolates && services.length > 0)
    invocation.report('warning: services cannot be selected without interpolation; the output covers all of them');
  const form = interpolates ? canonicalForm(project, flags.format ?? 'yaml') : canonicalForm(whole, 'template');
  await writeOutput(listsVariables ? formatVariables(form, flags) : serialize(form, flags), flags, invocation);
}

const serialize = (value: unknown, { format }: ConfigFlags): string =>
  format === 'json' ? jsonText(value, 2) : yamlText(value);

/** Formats the variables of an uninterpolated configuration, with Docker Compose's column and field names. */
function formatVariables(form: unknown, flags: ConfigFlags): string {
  const variables = listVariables(form);
  if (flags.format === undefined) {
    const rows = variables.map((one) => [one.name, String(one.required), one.defaultValue, one.alternateValue]);
    return textTable([['NAME', 'REQUIRED', 'DEFAULT VALUE', 'ALTERNATE VALUE'], ...rows]);
  }
  const entries = variables.map(({ name, defaultValue, alternateValue, required }) => [
    name,
    flags.format === 'json'
      ? { Name: name, DefaultValue: defaultValue, PresenceValue: alternateValue, Required: required }
      : { name, defaultvalue: defaultValue, presencevalue: alternateValue, required },
  ]);
  return serialize(Object.fromEntries(entries), flags);
}

/**
 * Prints the text, or writes it to the `--output` file. A new file is readable only by its owner, because the text may
 * contain secrets.
 */
export async function writeOutput(text: string, { output }: { output?: string }, { print }: Invocation): Promise<void> {
  if (output === undefined) print(text);
  else await writeFile(output, `${text}\n`, { mode: 0o600 });
}
