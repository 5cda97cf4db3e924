/**
 * Dispatches requests for objects and their subresources, for both REST and gRPC. The registry handles the object
 * itself and the subresources that are parts of it (status, scale, …). Other subresources, such as eviction or log,
 * have a handler in the `SubresourceHandlers` table.
 */
import { type KubeObject, type Status, type Target, methodNotAllowed, notFound, groupResourceOf } from '@flotilla/api';
import { answeredVersion } from '../cache/version.ts';
import type { Answer, Exchange, StreamAnswer } from '../http/exchange.ts';
import { bytesIn, objectIn } from '../http/render.ts';
import type { ListResult } from '../registry/list.ts';
import { type ListOptions, checkListOptions } from '../registry/read-options.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext, Write, WriteContext } from '../registry/request.ts';
import { parseSelection } from '../registry/selection.ts';

/** The handler of one subresource. A verb whose method is missing is rejected with MethodNotAllowed. */
export interface SubresourceHandler {
  /**
   * Lists the objects of a virtual resource, which is computed on request and never stored. Returns the objects in the
   * target's namespace, or at least the object that the target names, in the resource's first version.
   */
  list?(target: Target, context: RequestContext): Promise<readonly KubeObject[]>;
  create?(target: Target, body: string, context: WriteContext, fieldManager: string): Promise<KubeObject | Status>;
  /** Handles a request whose response is not an API object, such as a log stream. It is available only over REST. */
  connect?(target: Target, exchange: Exchange): Promise<Answer | StreamAnswer>;
}

/**
 * The handlers, keyed by `resource/subresource`, such as `pods/log` or `deployments.apps/scale`. For a virtual resource
 * that is never stored, such as a review, the key ends with the slash.
 */
export type SubresourceHandlers = Readonly<Record<string, SubresourceHandler>>;

export interface Outcome {
  readonly answer: KubeObject | Status;
  /** The serialized JSON of `answer`, if it is already available. */
  readonly json?: Buffer | undefined;
  /** True if the call created something, so the HTTP status is 201 instead of 200. */
  readonly isNew: boolean;
}

export interface Found {
  object(): KubeObject;
  /** The serialized JSON of the object, if it is already available. */
  readonly json?: Buffer;
}

export interface Dispatch {
  get(target: Target, subresource: string, resourceVersion: string, context: RequestContext): Promise<Found>;
  list(target: Target, options: ListOptions, context: RequestContext): Promise<ListResult>;
  write(write: Write, context: WriteContext): Promise<Outcome>;
  /** Returns the `connect` handler of a subresource, or undefined if the subresource responds with API objects. */
  connection(target: Target, subresource: string): SubresourceHandler['connect'];
}

/** The Status that is returned for a successful binding or eviction. */
export const success: Status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success', code: 201 };

export function createDispatch(registry: Registry, handlers: SubresourceHandlers): Dispatch {
  const handlerOf = (target: Target, subresource: string): SubresourceHandler | undefined => {
    const { group, plural } = target.kind.resource;
    const key = `${group === '' ? plural : `${plural}.${group}`}/${subresource}`;
    return Object.hasOwn(handlers, key) ? handlers[key] : undefined;
  };

  return {
    async get(target, subresource, resourceVersion, context) {
      const handler = handlerOf(target, subresource);
      const { kind, name } = target;
      if (!handler?.list && subresource === '' && !kind.conversion) {
        const version = await registry.version(target, resourceVersion, context);
        return { object: () => objectIn(kind, version), json: bytesIn(kind, version) };
      }
      if (!handler?.list) {
        const object = await registry.get(target, subresource, resourceVersion, context);
        return { object: () => object };
      }
      const found = (await handler.list(target, context)).find(({ metadata }) => metadata.name === name);
      if (found) return { object: () => kind.fromStored(found) };
      throw notFound(groupResourceOf(target), target.name);
    },

    async list(target, options, context) {
      const handler = handlerOf(target, '');
      if (!handler?.list) return registry.list(target, options, context);
      checkListOptions(options);
      const { resource } = target.kind;
      const { selects } = parseSelection(target.kind, options.labelSelector, options.fieldSelector);
      const versions = (await handler.list(target, context))
        .map((object) => answeredVersion(resource, object))
        .filter(selects);
      return { revision: 0, continue: '', remainingItemCount: undefined, versions };
    },

    async write(write, context) {
      const { target, operation, subresource, body } = write;
      const handler = handlerOf(target, subresource);
      if (handler) {
        if (operation === 'create' && handler.create) {
          return { answer: await handler.create(target, body, context, write.fieldManager), isNew: true };
        }
        throw methodNotAllowed(groupResourceOf(target), operation);
      }
      const isCollection = operation === 'create' && subresource === '';
      if (isCollection !== (target.name === '')) throw methodNotAllowed(groupResourceOf(target), operation);
      const { object, json, isNew } = await registry.write(write, context);
      return { answer: object, json, isNew };
    },

    connection: (target, subresource) => handlerOf(target, subresource)?.connect,
  };
}
