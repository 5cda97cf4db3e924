/**
 * Calls on single objects and their subresources, dispatched once for REST and gRPC. The object itself and its parts
 * (status, scale, …) are the registry's; for what is more than a part of the object there is a handler in the table.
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

/** The handler of one subresource. A verb without a function is not allowed. */
export interface SubresourceHandler {
  /** Objects of a resource that is answered and never stored: those of the target's namespace, or at least the one that it names. */
  list?(target: Target, context: RequestContext): Promise<readonly KubeObject[]>;
  create?(target: Target, body: string, context: WriteContext, fieldManager: string): Promise<KubeObject | Status>;
  /** Takes the HTTP exchange over: answers that are no objects, such as logs. Not reachable by gRPC. */
  connect?(target: Target, exchange: Exchange): Promise<Answer | StreamAnswer>;
}

/**
 * The handlers, by resource and subresource, such as `pods/log` or `deployments.apps/scale`. A resource that is answered and never stored, such as
 * a review, has nothing behind the slash.
 */
export type SubresourceHandlers = Readonly<Record<string, SubresourceHandler>>;

export interface Outcome {
  readonly answer: KubeObject | Status;
  /** The JSON of `answer`, where it is at hand. */
  readonly json?: Buffer | undefined;
  /** Whether the call made something: 201 instead of 200. */
  readonly isNew: boolean;
}

export interface Found {
  object(): KubeObject;
  /** The JSON of the object, where it is at hand. */
  readonly json?: Buffer;
}

export interface Dispatch {
  get(target: Target, subresource: string, resourceVersion: string, context: RequestContext): Promise<Found>;
  list(target: Target, options: ListOptions, context: RequestContext): Promise<ListResult>;
  write(write: Write, context: WriteContext): Promise<Outcome>;
  /** Undefined for what is answered with an object. */
  connection(target: Target, subresource: string): SubresourceHandler['connect'];
}

/** The answer to an order that was carried out. */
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
      const found = handler?.list
        ? (await handler.list(target, context)).find(({ metadata }) => metadata.name === name)
        : await registry.get(target, subresource, resourceVersion, context);
      if (found) return { object: () => found };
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
