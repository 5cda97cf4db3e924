/**
 * Generates the reference pages for the config files from the schemas and tables with which the programs read those
 * files.
 */
import { type OptionTable, isRecord, parseOptions } from '@flotilla/base';
import { storeOptionTable } from '@flotilla/store-server';
import { kubeletOptions } from '@flotilla/kubelet';
import { storeConfigKeys } from '../../packages/state-store/store-server/dist/daemon/config-file.js';
import { kubeletConfigKeys } from '../../packages/node/kubelet/dist/daemon/config-file.js';
import { clusterConfigSchema } from '../../packages/assembly/local-cluster/dist/config/cluster-config.js';
import { sharedSettings } from '../../packages/assembly/machines/dist/config/agreement.js';
import { configuredKubeletOptions } from '../../packages/assembly/machines/dist/config/kubelet-config.js';
import {
  defaultMachineConfig,
  defaultManifestFolder,
  machineConfigFile,
  machineConfigSchema,
  serverKeys,
} from '../../packages/assembly/machines/dist/config/machine-config.js';
import { machineTimings } from '../../packages/assembly/machines/dist/spec.js';
import { registriesSchema } from '../../packages/node/oci/dist/registry/settings.js';
import { describedJsonSchema, leafKeyNames } from './json-schema.ts';
import {
  type KeyDescriptions,
  clusterConfigDescriptions,
  machineConfigDescriptions,
  registriesDescriptions,
} from './key-descriptions.ts';
import { code, defaultSentence, escapeText, listItem, page, sentence } from './markdown.ts';
import { type SchemaKey, schemaKeys } from './schema-keys.ts';

/** A key of a config file. `note` is a sentence that the reference page prints after the key's default value. */
type Key = Pick<SchemaKey, 'name'> & Partial<SchemaKey> & { readonly note?: string };

function formatDefault(value: unknown): string {
  // Show a non-empty list as its length. Only lists of components have a non-empty default, and a config may give those
  // as a count.
  if (Array.isArray(value)) return value.length === 0 ? 'none' : code(String(value.length));
  if (isRecord(value)) {
    const pairs = Object.entries(value).map((pair) => pair.join(': '));
    return pairs.length === 0 ? 'none' : code(`{ ${pairs.join(', ')} }`);
  }
  return value === undefined || value === '' ? 'none' : code(JSON.stringify(value).replaceAll('"', ''));
}

/** Returns the Markdown sentences about each key. @throws unless the keys and the descriptions correspond exactly */
function keyTexts(keys: readonly Key[], descriptions: KeyDescriptions): ReadonlyMap<string, string> {
  const unused = Object.keys(descriptions).filter((name) => !keys.some((key) => key.name === name));
  if (unused.length > 0) throw new Error(`key-descriptions.ts describes keys that do not exist: ${unused.join(', ')}`);
  const items = keys.map(({ name, allowed, isRequired, defaultValue, note = '' }) => {
    const [description, defaultText = formatDefault(defaultValue)] = [descriptions[name] ?? []].flat();
    if (description === undefined) throw new Error(`describe the key ${name} in tools/reference/key-descriptions.ts`);
    const values = allowed === undefined ? '' : `Value: ${escapeText(allowed)}.`;
    const sentences = [description, values, isRequired ? 'Required.' : `Default: ${defaultText}.`, note];
    return [name, sentences.filter((one) => one !== '').join(' ')] as const;
  });
  return new Map(items);
}

export function keyItems(keys: readonly Key[], descriptions: KeyDescriptions): string {
  return [...keyTexts(keys, descriptions)].map(([name, text]) => listItem(name, text)).join('\n');
}

const editorNote = (name: string): string =>
  `Your editor can complete and check these keys with [a JSON Schema](${name}.schema.json). If it uses the YAML language
server, begin the file with \`# yaml-language-server: $schema=PACKAGE/docs/reference/${name}.schema.json\`, where
\`PACKAGE\` is the directory of the npm package, such as \`node_modules/flotilla\`. Flotilla itself checks more, for example
the rules that involve several keys.`;

const registriesKeys = (): readonly Key[] => leafKeyNames(registriesSchema('.')).map((name) => ({ name }));

/** Returns the text of each JSON Schema by its file name. */
export function jsonSchemaFiles(): Readonly<Record<string, string>> {
  return {
    'cluster-config.schema.json': describedJsonSchema(
      clusterConfigSchema,
      keyTexts(schemaKeys(clusterConfigSchema), clusterConfigDescriptions),
    ),
    'machine-config.schema.json': describedJsonSchema(
      machineConfigSchema,
      keyTexts(machineKeys(), machineConfigDescriptions),
    ),
    'registries.schema.json': describedJsonSchema(
      registriesSchema('.'),
      keyTexts(registriesKeys(), registriesDescriptions),
    ),
  };
}

export function clusterConfigPage(): string {
  return page('The config of a local cluster', [
    `This page lists every key of the YAML file that you pass to \`flotilla up --config\`. A dot in a key stands for nesting, and
\`[]\` stands for each entry of a list. For example, \`store.members[].name\` is written as
\`store: { members: [{ name: first }] }\`. Relative paths start at the directory of the config file.
[\`local.yaml\`](../../cluster-configs/local.yaml) is an example of such a file.`,
    editorNote('cluster-config'),
    '## Keys',
    keyItems(schemaKeys(clusterConfigSchema), clusterConfigDescriptions),
  ]);
}

/** Returns the defaults that a machine applies after it has parsed its config, and that the schema therefore lacks. */
function lateMachineDefaults(): Readonly<Record<string, unknown>> {
  const { electionTtlSeconds, ...nodeTimings } = machineTimings;
  const thresholds = configuredKubeletOptions(defaultMachineConfig().kubelet)['eviction-hard'] ?? [];
  return {
    manifests: defaultManifestFolder(),
    electionTtlSeconds,
    ...Object.fromEntries(Object.entries(nodeTimings).map(([name, seconds]) => [`nodes.${name}`, seconds])),
    'kubelet.maxPods': kubeletOptions['max-pods'].default,
    'kubelet.evictionMaxPodGracePeriod': kubeletOptions['eviction-max-pod-grace-period'].default,
    'kubelet.evictionHard': Object.fromEntries(thresholds.map((threshold) => threshold.split('<') as [string, string])),
  };
}

function machineKeyNote(name: string): string {
  const server = {
    machines: [{ server: true }],
    timings: machineTimings,
    store: { type: 'replicated' },
    apiServer: {},
    controllers: [],
    config: {},
  };
  const mustAgree = name in sharedSettings(server as never);
  const isForServers = serverKeys.some((path) => `${name}.`.startsWith(`${path.join('.')}.`));
  const agreement = `All ${isForServers ? 'servers' : 'machines'} [must agree](../guides/configure-a-machine.md#settings-that-must-agree) on the value.`;
  return [...(isForServers ? ['Only servers use this key.'] : []), ...(mustAgree ? [agreement] : [])].join(' ');
}

function machineKeys(): readonly Key[] {
  const defaults = lateMachineDefaults();
  return schemaKeys(machineConfigSchema).map((key) => ({
    ...key,
    defaultValue: defaults[key.name] ?? key.defaultValue,
    note: machineKeyNote(key.name),
  }));
}

export function machineConfigPage(): string {
  return page('The config of a machine', [
    `This page lists every key of ${code(machineConfigFile)}, which configures a machine of \`flotilla init\` or
\`flotilla join\`. A dot in a key stands for nesting: \`kubelet.maxPods\` is written as \`kubelet: { maxPods: 200 }\`.
[A machine's config file](../guides/configure-a-machine.md) has an example, and explains how to apply a change.`,
    editorNote('machine-config'),
    '## Keys',
    keyItems(machineKeys(), machineConfigDescriptions),
  ]);
}

/** Formats a list item for each key of a file whose keys are converted to flags. */
function flagKeyItems(flagsOfKeys: Iterable<readonly [string, string]>, table: OptionTable): string {
  const items = [...flagsOfKeys].map(([key, flag]) => {
    const option = table[flag];
    if (!option) throw new Error(`the key ${key} stands for --${flag}, which does not exist`);
    return listItem(key, sentence(option.help), `Flag: ${code(`--${flag}`)}.`, defaultSentence(option));
  });
  return items.join('\n');
}

function registriesBlocks(): readonly string[] {
  return [
    '## registries.yaml',
    `The file that you pass with \`--registries\` says how Flotilla reaches image registries, in the format of k3s. \`HOST\` stands for
the host name of a registry, with its port if it has one. Relative paths start at the directory of the file.
[Images](../guides/registries.md#registries) has an example.`,
    keyItems(registriesKeys(), registriesDescriptions),
    editorNote('registries'),
  ];
}

function storeBlocks(): readonly string[] {
  const keys = Object.entries(storeConfigKeys.sections).flatMap(([section, flags]) =>
    Object.entries(flags).map(([key, flag]) => [`${section}.${key}`, flag] as const),
  );
  return [
    '## The config file of a store member',
    `\`flotilla store --config-file\` reads a file in etcd's format. [Every other flag of \`flotilla store\`](components.md#flotilla-store)
is a top-level key of that file, with the flag's name and default. The file also accepts the following nested keys:`,
    flagKeyItems(keys, storeOptionTable),
    `A store member ignores these keys of older etcd releases: ${[...storeConfigKeys.retired].map(code).join(', ')}.`,
  ];
}

function kubeletBlocks(): readonly string[] {
  const { flagsOfFields, defaultFlags } = kubeletConfigKeys;
  const defaults: Readonly<Record<string, unknown>> = parseOptions(kubeletOptions, { argv: defaultFlags, env: {} });
  const table = Object.entries(kubeletOptions).map(([flag, option]) => [flag, { ...option, default: defaults[flag] }]);
  return [
    '## KubeletConfiguration',
    `\`flotilla kubelet --config\` reads the following fields of a KubeletConfiguration, and logs a warning that names the fields
that it ignores. Write the values as Kubernetes defines them. Each field sets a flag, and its default is shown in the
syntax of that flag.`,
    flagKeyItems(flagsOfFields, Object.fromEntries(table) as OptionTable),
  ];
}

export function componentConfigsPage(): string {
  return page('Config files of components', [
    `This page lists the keys of the config files for image registries, for a store member and for a kubelet. A dot in a key stands
for nesting.`,
    `The scheduler and the API server also read files whose formats Kubernetes defines and documents, such as a
KubeSchedulerConfiguration, an AdmissionConfiguration or an audit policy. [The component reference](components.md) lists the
flags that name those files, and [divergence](divergence/README.md) lists where Flotilla differs from Kubernetes.`,
    ...registriesBlocks(),
    ...storeBlocks(),
    ...kubeletBlocks(),
  ]);
}
