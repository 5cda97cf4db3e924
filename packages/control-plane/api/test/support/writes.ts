/** Runs create and patch requests through the rules of a kind, without an API server or a store. */
import { createManualClock, seededRandomness } from '@flotilla/base';
import {
  type CustomResourceDefinition,
  type Kind,
  type KubeObject,
  builtinKinds,
  customKinds,
  definitionSource,
  objectWrite,
} from '@flotilla/api';

const patchTypes = {
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  apply: 'application/apply-patch+yaml',
} as const;

/** A create or patch request. */
export interface Write {
  readonly verb: 'create' | keyof typeof patchTypes;
  readonly subresource?: string;
  readonly body: object;
  /** The name of the field manager. Default: the verb. */
  readonly manager?: string;
}

/** Applies a request to the stored object, if there is one, and returns the object that would be stored. */
export function write(
  kind: Kind,
  stored: KubeObject | undefined,
  { verb, subresource = '', body, manager = verb }: Write,
): KubeObject {
  const isCreate = verb === 'create';
  const request = {
    operation: isCreate ? 'create' : 'patch',
    target: { kind, namespace: kind.namespaced ? 'default' : '', name: isCreate ? '' : (stored?.metadata.name ?? '') },
    subresource,
    body: JSON.stringify(body),
    contentType: isCreate ? '' : patchTypes[verb],
    fieldManager: manager,
    force: false,
    fieldValidation: 'Strict',
    warn: () => undefined,
  } as const;
  const rules = objectWrite(request, { clock: createManualClock(), randomness: seededRandomness(1) });
  const { object } = rules.settle(stored, rules.propose(stored));
  return { ...object, metadata: { ...object.metadata, resourceVersion: '1' } };
}

/** Returns an object named `a`. `type` is its API version and kind, as in `apps/v1 Deployment`. */
export function objectOf<T extends object>(type: string, rest: T) {
  const [apiVersion = '', kind = ''] = type.split(' ');
  return { apiVersion, kind, metadata: { name: 'a' }, ...rest };
}

/** The definition of the custom resource Widget, which accepts any fields. */
export const definition = objectOf('apiextensions.k8s.io/v1 CustomResourceDefinition', {
  metadata: { name: 'widgets.a.example' },
  spec: {
    group: 'a.example',
    scope: 'Cluster',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
      },
    ],
  },
});

/** Returns the built-in kind of an object, or the kind Widget if the object is not built in. */
export function kindOf(object: ReturnType<typeof objectOf>): Kind {
  return builtinKinds.byType(object) ?? (widgetKinds(definition.spec.versions)[0] as Kind);
}

/** Returns the kinds of the custom resource Widget, if its definition has the given versions. */
export function widgetKinds(versions: readonly object[]): readonly Kind[] {
  const body = { ...definition, spec: { ...definition.spec, versions } };
  const stored = created(body) as CustomResourceDefinition;
  const accepted = { ...stored, status: { ...stored.status, acceptedNames: stored.spec.names } } as typeof stored;
  return customKinds(definitionSource(accepted, () => accepted));
}

/** Returns the object that a create request with the given body would store. */
export const created = (body: ReturnType<typeof objectOf>): KubeObject =>
  write(kindOf(body), undefined, { verb: 'create', body });
