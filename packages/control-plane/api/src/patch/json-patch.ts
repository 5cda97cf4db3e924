/**
 * Implements JSON patch (RFC 6902): validates the operations, limits their number, applies them in order, and builds
 * the error messages.
 */
import { isRecord } from '@flotilla/base';
import { ApiError, badRequest, requestEntityTooLarge, unprocessable } from '../status.ts';
import { JsonDocument } from './json-document.ts';

/** Maximum number of operations in a JSON patch, as in Kubernetes. */
const jsonPatchMaxOperations = 10_000;

type Operation =
  | { readonly op: 'add' | 'replace' | 'test'; readonly path: string; readonly value: unknown }
  | { readonly op: 'move' | 'copy'; readonly path: string; readonly from: string }
  | { readonly op: 'remove'; readonly path: string };

const needsValue = new Set(['add', 'replace', 'test']);
const needsFrom = new Set(['move', 'copy']);

function isPointer(value: unknown): value is string {
  return typeof value === 'string' && (value === '' || value.startsWith('/'));
}

function isOperation(value: unknown): value is Operation {
  if (!isRecord(value) || typeof value['op'] !== 'string' || !isPointer(value['path'])) return false;
  const { op } = value;
  if (needsValue.has(op)) return 'value' in value;
  return op === 'remove' || (needsFrom.has(op) && isPointer(value['from']));
}

function operationsOf(patch: unknown): Operation[] {
  if (!Array.isArray(patch))
    throw badRequest('error decoding patch: json: cannot unmarshal the patch into a list of operations');
  if (patch.length > jsonPatchMaxOperations) {
    throw requestEntityTooLarge(
      `The allowed maximum operations in a JSON patch is ${jsonPatchMaxOperations}, got ${patch.length}`,
    );
  }
  const bad = patch.findIndex((operation) => !isOperation(operation));
  if (bad >= 0)
    throw badRequest(`error decoding patch: operation ${bad} has an unknown op, or lacks a valid path, from or value`);
  return patch.filter(isOperation);
}

/** Thrown when a `test` operation fails. */
export class FailedTest extends ApiError {}

/**
 * Applies a JSON patch and returns the result without mutating `target`.
 * @throws ApiError with status 422 if a `test` operation fails or a path does not exist.
 */
export function applyJsonPatch(target: unknown, patch: unknown): unknown {
  const document = new JsonDocument(target);
  for (const operation of operationsOf(patch)) {
    if (applied(document, operation)) continue;
    const failure = unprocessable(failureText(operation));
    throw operation.op === 'test' ? new FailedTest(failure.status) : failure;
  }
  return document.value;
}

function applied(document: JsonDocument, operation: Operation): boolean {
  const { path } = operation;
  switch (operation.op) {
    case 'add':
      return document.add(path, operation.value);
    case 'remove':
      return document.remove(path);
    case 'replace':
      return document.replace(path, operation.value);
    case 'move':
      return document.move(operation.from, path);
    case 'copy':
      return document.copy(operation.from, path);
    case 'test':
      return document.equals(path, operation.value);
  }
}

function failureText({ op, path }: Operation): string {
  if (op === 'test') return `testing value ${path} failed`;
  return `${op} operation does not apply: doc is missing path: ${JSON.stringify(path)}: missing path`;
}
