/** Implements the client's KV calls: range, put, deleteRange, txn and compact. */
import type { Caller } from './caller.ts';
import {
  deleteRangeRequestToWire,
  requireSafeInteger,
  isReadOnly,
  putRequestToWire,
  rangeRequestToWire,
  txnRequestToWire,
} from './kv-requests.ts';
import { toDeleteRangeResponse, toPutResponse, toRangeResponse, toTxnResponse } from './kv-responses.ts';
import type { Writer } from './heavy-writer.ts';
import type { Kv } from './kv-shapes.ts';
import { toResponseHeader } from './header.ts';

/**
 * Creates the client's KV service.
 * @param writer sends the calls that modify keys; `caller` sends all other calls
 */
export function createKv(caller: Caller, writer: Writer): Kv {
  return {
    async range(request, limits) {
      const wire = rangeRequestToWire(request);
      const response = await caller.call({
        repeatable: true,
        needsLeader: request.serializable !== true,
        limits,
        attempt: (endpoint, options) => endpoint.kv.Range(wire, options),
      });
      return toRangeResponse(response);
    },
    async put(request, limits) {
      const wire = putRequestToWire(request);
      const response = await writer.call({
        repeatable: false,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.kv.Put(wire, options),
      });
      return toPutResponse(response);
    },
    async deleteRange(request, limits) {
      const wire = deleteRangeRequestToWire(request);
      const response = await writer.call({
        repeatable: false,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.kv.DeleteRange(wire, options),
      });
      return toDeleteRangeResponse(response);
    },
    async txn(request, limits) {
      const wire = txnRequestToWire(request);
      const isRead = isReadOnly(request);
      const response = await (isRead ? caller : writer).call({
        repeatable: isRead,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.kv.Txn(wire, options),
      });
      return toTxnResponse(response);
    },
    async compact(request, limits) {
      const wire = { revision: requireSafeInteger(request.revision), physical: request.physical ?? null };
      const response = await caller.call({
        repeatable: false,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.kv.Compact(wire, options),
      });
      return { header: toResponseHeader(response.header) };
    },
  };
}
