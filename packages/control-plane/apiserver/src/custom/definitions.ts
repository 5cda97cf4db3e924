/**
 * Keeps the kind registry in sync with the CustomResourceDefinitions. Each API server watches the definitions in the
 * store, so all servers serve the same resources after a short delay. Routing, discovery, OpenAPI, REST and gRPC all
 * read this registry.
 */
import { type Clock, type Logger, repeat, unlessAborted } from '@flotilla/base';
import {
  type ConversionOf,
  type CustomResourceDefinition,
  type DefinitionSource,
  type Kind,
  type LiveKinds,
  byVersion,
  customKinds,
  customResourceDefinitions,
  definitionSource,
  isServed,
  isTerminating,
  kindRegistry,
} from '@flotilla/api';
import { type Version, parseVersion } from '../cache/version.ts';
import type { WatchOutput } from '../cache/watcher.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext } from '../registry/request.ts';

/** The latest observed state of a CustomResourceDefinition, and the kinds that are built from it. */
export interface Known extends DefinitionSource {
  /** A fingerprint of the definition. The kinds are rebuilt only if it changes. */
  readonly shape: string;
  readonly kinds: readonly Kind[];
}

export interface Definitions {
  readonly known: ReadonlyMap<string, Known>;
  /** Resolves when all definitions that existed at the start are served. */
  readonly complete: Promise<void>;
  readonly isComplete: boolean;
  /**
   * Records a definition that this server has just written, without waiting for the watch event, because the next
   * status update depends on it.
   */
  learn(definition: CustomResourceDefinition): void;
  run(context: RequestContext): Promise<void>;
}

export interface DefinitionsOptions {
  readonly registry: Registry;
  readonly kinds: LiveKinds;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly conversionOf: ConversionOf;
  /** Called with each version of a definition that has a resource of its own, before that is served. */
  readonly onDefinition: (definition: CustomResourceDefinition) => void;
  /** Called with the names of changed and removed definitions. */
  onChange(names: readonly string[]): void;
}

export const everyDefinition = { kind: customResourceDefinitions, namespace: '', name: '' };

/** The options of a watch that begins with all existing objects, and marks their end. */
export const wholeWatch = {
  resourceVersion: '',
  resourceVersionMatch: 'NotOlderThan',
  labelSelector: '',
  fieldSelector: '',
  allowWatchBookmarks: true,
  sendInitialEvents: true,
  timeoutSeconds: 0,
  // One unreadable definition must not keep the server from serving the others.
  skipsUnreadable: true,
} as const;

/**
 * Returns a fingerprint of the parts of a definition that its kinds depend on. Other changes affect neither the kinds
 * nor the watches on their objects.
 */
function shapeOf(definition: CustomResourceDefinition): string {
  const { metadata, status } = definition;
  // Marking a definition for deletion increments its generation. Ignore that increment. Otherwise the watches would be
  // closed before they report the deletion of each object.
  const generation = (metadata.generation ?? 0) - Number(isTerminating(definition));
  return JSON.stringify([metadata.uid, generation, status?.acceptedNames, isServed(definition)]);
}

export function followDefinitions({
  registry,
  kinds,
  logger,
  clock,
  conversionOf,
  onDefinition,
  onChange,
}: DefinitionsOptions): Definitions {
  const builtin = kinds.current.kinds;
  const known = new Map<string, Known>();
  let announce: () => void = () => undefined;
  let isComplete = false;
  const complete = new Promise<void>((resolve) => {
    announce = resolve;
  });

  const see = (version: Version): void => {
    const read = (): CustomResourceDefinition => parseVersion(version) as CustomResourceDefinition;
    const source = definitionSource(read(), read);
    const { name } = source.definition.metadata;
    const before = known.get(name);
    const shape = shapeOf(source.definition);
    const kept = before?.shape === shape ? before.kinds : undefined;
    const isCustom = !overlapsBuiltIn(source.definition, builtin);
    const hasKinds = isCustom && isServed(source.definition);
    if (isCustom) onDefinition(source.definition);
    known.set(name, {
      ...source,
      shape,
      kinds: kept ?? (hasKinds ? customKinds(source, conversionOf) : []),
    });
  };

  let served: readonly Kind[] = [];
  const serve = (): void => {
    const custom = [...known.values()].flatMap((one) => one.kinds).toSorted(byPlace);
    if (custom.length === served.length && custom.every((kind, index) => kind === served[index])) return;
    served = custom;
    kinds.replace(kindRegistry([...builtin, ...withoutClashes(builtin, custom)]));
  };

  const take = (output: Exclude<WatchOutput, { type: 'BOOKMARK' }>): string => {
    const name = output.version.key.slice(customResourceDefinitions.resource.storagePrefix.length);
    if (output.type === 'DELETED') known.delete(name);
    else see(output.version);
    return name;
  };

  const follow = async (context: RequestContext): Promise<void> => {
    let changed = new Set<string>();
    let isInitial = true;
    // `unlessAborted` is needed because a cache that is waiting for the store ignores the caller's signal.
    const watch = await unlessAborted(registry.watch(everyDefinition, wholeWatch, context), context.signal);
    for await (const outputs of watch) {
      for (const output of outputs) {
        if (output.type !== 'BOOKMARK') changed.add(take(output));
        else if (output.initialEventsEnd) {
          isInitial = false;
          // Forget the definitions that are missing from the initial events, because they were deleted while the watch
          // was interrupted.
          const gone = [...known.keys()].filter((name) => !changed.has(name));
          for (const name of gone) known.delete(name);
          changed = new Set([...changed, ...gone]);
        }
      }
      if (isInitial) continue;
      serve();
      isComplete = true;
      announce();
      onChange([...changed]);
      changed = new Set();
    }
  };

  return {
    known,
    complete,
    get isComplete() {
      return isComplete;
    },
    learn(definition) {
      const before = known.get(definition.metadata.name);
      if (before)
        known.set(definition.metadata.name, {
          ...before,
          ...definitionSource(definition, () => definition),
          schemaOf: before.schemaOf,
        });
    },
    run(context) {
      const warning = { logger, message: 'failed to sync CustomResourceDefinitions' };
      const { signal } = context;
      const followOn = async (): Promise<void> => {
        while (!signal.aborted) await follow(context);
      };
      return repeat(followOn, { clock, signal, periodMs: 500, warning });
    },
  };
}

/** Compares kinds for sorting: by group, then by version with the preferred version first, then by plural name. */
function byPlace(a: Kind, b: Kind): number {
  if (a.group !== b.group) return a.group < b.group ? -1 : 1;
  return byVersion(a.version, b.version) || (a.plural < b.plural ? -1 : 1);
}

/**
 * Drops the custom kinds whose plural or kind name is already used in the same group version, by a built-in kind or an
 * earlier custom kind.
 */
function withoutClashes(builtin: readonly Kind[], custom: readonly Kind[]): readonly Kind[] {
  const placesOf = ({ apiVersion, plural, kind }: Kind): readonly string[] => [
    `${apiVersion}/${plural}`,
    `${apiVersion} ${kind}`,
  ];
  const taken = new Set(builtin.flatMap(placesOf));
  return custom.filter((kind) => {
    const places = placesOf(kind);
    if (places.some((place) => taken.has(place))) return false;
    for (const place of places) taken.add(place);
    return true;
  });
}

/**
 * Returns true if a definition has the group and plural of a built-in resource, and would therefore share its storage
 * keys. Such a definition is not served, and deleting it deletes no objects, because the objects under those keys are
 * built-in ones.
 */
export function overlapsBuiltIn({ spec }: CustomResourceDefinition, kinds: readonly Kind[]): boolean {
  return kinds.some(
    ({ conversion, group, plural }) => !conversion && group === spec.group && plural === spec.names.plural,
  );
}
