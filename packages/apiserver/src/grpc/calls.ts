/**
 * Admits gRPC calls in two steps. Before its request is read, a call needs a valid credential and a place among the requests that are being
 * received. After that, it waits for a seat of its priority level (`flow-control/`), and keeps the seat until the call has ended.
 */
import { type CallContext, type Method, resourcesService } from '@flotilla/wire';
import type { Auditor } from '../audit/auditor.ts';
import { type User, authenticated } from '../request/user.ts';
import { createReceiving } from '../flow-control/receiving.ts';
import type { Seat } from '../flow-control/seat.ts';
import { failureOf } from '../request/failure.ts';
import { rpcErrorOf } from './api-call.ts';
import { unauthenticatedCall } from './audited-call.ts';
import type { Callers } from './callers.ts';

export interface Admission {
  /** @returns a function that ends the call. @throws RpcError. */
  admit(context: CallContext, method: Method): () => void;
  /** The seat of a call whose request has arrived. @throws ApiError TooManyRequests. */
  seat(context: CallContext, enter: () => Seat | Promise<Seat>): Promise<Seat>;
}

/** The methods whose calls take a seat. Streams and elections take none, because they mostly wait. */
const seated: ReadonlySet<Method> = new Set<Method>([
  resourcesService.Get,
  resourcesService.List,
  resourcesService.Create,
  resourcesService.CreateMany,
  resourcesService.Update,
  resourcesService.Patch,
  resourcesService.Delete,
]);

/** The user of a call with a token, until the token is verified. */
const bearer = authenticated('', []);

interface OpenCall {
  isOver: boolean;
  /** Gives back the place or the seat that the call has now. */
  leave: () => void;
}

export function createAdmission(
  callers: Callers,
  auditor: Auditor | undefined,
  onBug: (error: unknown) => void,
): Admission {
  const receiving = createReceiving();
  const calls = new WeakMap<CallContext, OpenCall>();
  /** Finds the caller, and tells the audit log when that fails. */
  const identify = (context: CallContext, method: Method): User | Promise<User> => {
    const report = (thrown: unknown): void => {
      const { code, status } = failureOf(thrown).error;
      auditor?.begin(unauthenticatedCall(method, context))?.complete(code, status);
    };
    try {
      const known = callers.known(context);
      if (known instanceof Promise) known.catch(report);
      return known;
    } catch (error) {
      report(error);
      throw error;
    }
  };
  return {
    admit(context, method) {
      try {
        const known = identify(context, method);
        if (!seated.has(method)) return () => undefined;
        // The user of a token is known later, but the call must take its place before its message is read.
        const call: OpenCall = { isOver: false, leave: receiving.take(known instanceof Promise ? bearer : known) };
        calls.set(context, call);
        return () => {
          call.isOver = true;
          call.leave();
        };
      } catch (error) {
        throw rpcErrorOf(error, onBug);
      }
    },
    async seat(context, enter) {
      const call = calls.get(context);
      if (call) {
        call.leave();
        call.leave = () => undefined;
      }
      const seat = await enter();
      if (!call || call.isOver) seat.leave();
      else call.leave = () => seat.leave();
      return seat;
    },
  };
}
