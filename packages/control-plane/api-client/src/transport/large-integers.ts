/**
 * Keeps integers beyond 2^53 exact for programs that read them as rounded numbers. Such a number is never sent. It is
 * replaced with the integer in the stored object that rounds to it, and the write fails if there is no such integer.
 * Nothing is remembered between the read and the write, so a program may copy its objects in any way.
 */
import { isNotFound } from './errors.ts';
import { conflict, deepEqual } from '@flotilla/api';
import { OperatingError, errorCodeOf, isRecord, mayHaveLargeInteger, stringifyExactJson } from '@flotilla/base';
import { type Transport, type Write, writeAlone } from './transport.ts';

const roundedCode = 'API_ROUNDED_INTEGER';

/** True if a number may be the result of rounding an int64. */
const isRounded = (value: unknown): value is number =>
  typeof value === 'number' && Math.abs(value) >= 2 ** 53 && Math.abs(value) <= 2 ** 63;

/** The bounds in a CRD's schema are floats. */
const isBound = (key: string): boolean => /^(?:maximum|minimum|multipleOf)$/u.test(key);

function roundedError(key: string, value: number): OperatingError {
  const text = `the number ${value} in ${JSON.stringify(key)} is beyond 2^53 and may have been rounded`;
  return new OperatingError(roundedCode, `${text}: write it as an int64, which in a program is a bigint`);
}

/**
 * Checks the JSON of a request's body, and returns it.
 * @throws OperatingError `API_ROUNDED_INTEGER` if the body has a number that may have been rounded
 */
export function checkedJson(body: unknown, json = stringifyExactJson(body)): string {
  if (!mayHaveLargeInteger(json)) return json;
  const isDefinition = isRecord(body) && body['kind'] === 'CustomResourceDefinition';
  stringifyExactJson(body, (key, part) => {
    if (isRounded(part) && !(isDefinition && isBound(key))) throw roundedError(key, part);
    return part;
  });
  return json;
}

/**
 * Returns a copy of `changed` in which each rounded number is the integer of `original` that it came from. If several
 * integers round to the same number, the one at the same path is taken. An index identifies an item only in an
 * unchanged list. A number whose origin is unknown stays as it is.
 */
export function restoreIntegers(changed: unknown, original: unknown): unknown {
  const origins = new Map<number, bigint | undefined>();
  stringifyExactJson(original, (_, part) => {
    if (typeof part !== 'bigint') return part;
    const isAmbiguous = origins.has(Number(part)) && origins.get(Number(part)) !== part;
    origins.set(Number(part), isAmbiguous ? undefined : part);
    return 0;
  });
  const restore = (part: unknown, old: unknown): unknown => {
    if (isRounded(part)) return typeof old === 'bigint' && Number(old) === part ? old : (origins.get(part) ?? part);
    if (Array.isArray(part)) {
      const isUnchanged = Array.isArray(old) && deepEqual(part, JSON.parse(stringifyExactJson(old)));
      return isUnchanged ? old : part.map((item) => restore(item, undefined));
    }
    if (!isRecord(part) || typeof part['toJSON'] === 'function') return part;
    const fields = isRecord(old) ? old : {};
    return Object.fromEntries(Object.entries(part).map(([key, inner]) => [key, restore(inner, fields[key])]));
  };
  return restore(changed, original);
}

function versionOf(object: unknown): unknown {
  return isRecord(object) && isRecord(object['metadata']) ? object['metadata']['resourceVersion'] : undefined;
}

/** Repeats an update or a patch that `checkedJson` has refused, with the integers of the stored object. */
export function withRestoredIntegers(transport: Transport): Transport {
  const repeat = async (write: Write, error: unknown): Promise<unknown> => {
    if (errorCodeOf(error) !== roundedCode || write.verb === 'create' || write.verb === 'delete') throw error;
    const { ref, options } = write;
    const read = { signal: options.signal, largeIntegers: 'bigint' } as const;
    const stored = await transport.get({ ...ref, subresource: undefined }, read).catch((cause: unknown) => {
      // Server-side apply can create an object, and there is then nothing to restore from.
      throw write.verb === 'patch' && isNotFound(cause) ? error : cause;
    });
    const version = versionOf(write.verb === 'patch' ? write.body.body : write.body);
    if (version && version !== versionOf(stored)) throw conflict(ref, ref.name ?? '');
    return await (write.verb === 'patch'
      ? transport.patch(ref, { ...write.body, body: restoreIntegers(write.body.body, stored) }, options)
      : transport.update(ref, restoreIntegers(write.body, stored), options));
  };
  const send = (write: Write): Promise<unknown> =>
    writeAlone(transport, write).catch((error: unknown) => repeat(write, error));
  const { writeMany } = transport;
  return {
    ...transport,
    update: (ref, body, options) => send({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => send({ verb: 'patch', ref, body, options }),
    ...(writeMany && {
      writeMany: (writes, options) =>
        writeMany(writes, options).catch((error: unknown) => {
          // A batch is serialized before it is sent, so none of its writes has reached the server.
          if (errorCodeOf(error) !== roundedCode) throw error;
          return Promise.allSettled(writes.map(send));
        }),
    }),
  };
}
