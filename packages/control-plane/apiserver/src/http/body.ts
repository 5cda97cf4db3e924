/** Reads the body of an HTTP request, up to a size limit, and converts it to JSON text. */
import { errorMessageOf, ByteCollector, stringifyExactJson } from '@flotilla/base';
import {
  type Codec,
  applyPatchType,
  badRequest,
  decodeProtobuf,
  requestEntityTooLarge,
  unsupportedMediaType,
} from '@flotilla/api';
import type { HttpRequest } from '@flotilla/wire';

import { RequestSlice } from '../request/scheduler.ts';
import { type Exchange, jsonType } from './exchange.ts';
import { protobuf, yaml } from './format.ts';
import { jsonOfYaml } from './yaml.ts';

/** Maximum size of a request body. kube-apiserver uses the same limit. */
export const bodyMaxBytes = 3 * 1024 * 1024;

/**
 * Reads the whole body of a request.
 * @param hold is called with the size of each chunk. If it throws, so does this function.
 * @throws ApiError RequestEntityTooLarge if the body exceeds the limit. The rest of the body is then left unread.
 */
export function readBody(request: HttpRequest, hold?: (bytes: number) => void): Promise<Buffer> {
  // Use stream events, because they are much cheaper than the stream's async iterator.
  return new Promise((resolve, reject) => {
    const tooLarge = (): Error => requestEntityTooLarge(`limit is ${bodyMaxBytes}`);
    if (Number(request.headers['content-length'] ?? 0) > bodyMaxBytes) return reject(tooLarge());
    const body = new ByteCollector();
    const take = (chunk: Buffer): void => {
      try {
        if (body.size + chunk.length > bodyMaxBytes) throw tooLarge();
        hold?.(chunk.length);
        body.add(chunk);
      } catch (error) {
        request.off('data', take).pause();
        reject(error as Error);
      }
    };
    const closed = (): void => {
      if (!request.readableEnded) reject(badRequest('the client closed the request before the end of its body'));
    };
    if (request.readableEnded) return resolve(Buffer.alloc(0));
    if (request.destroyed) return closed();
    request.on('data', take).on('error', closed).on('close', closed);
    request.on('end', () => resolve(body.take()));
  });
}

/**
 * Reads a request body that contains an object in JSON, YAML or Kubernetes' protobuf, and returns it as JSON text. A
 * body without a content type is treated as JSON.
 * @param codec the codec of the object's type, which determines whether protobuf is supported.
 * @throws ApiError UnsupportedMediaType for any other content type, or BadRequest if the body cannot be converted.
 */
export async function readObject(
  contentType: string | undefined,
  read: () => Promise<Buffer>,
  { isCompiled }: Pick<Codec, 'isCompiled'> = { isCompiled: true },
): Promise<string> {
  switch (contentType?.split(';')[0]?.trim() ?? '') {
    case '':
    case jsonType:
      return (await read()).toString();
    case yaml.contentType:
      return converted(await read(), yamlText);
    case protobuf.contentType:
      if (isCompiled) return converted(await read(), protobufText);
  }
  throw unsupportedMediaType([jsonType, yaml.contentType, ...(isCompiled ? [protobuf.contentType] : [])]);
}

/**
 * Reads a patch and returns it as JSON text. A server-side apply patch may be YAML.
 * @throws ApiError BadRequest if the YAML is invalid.
 */
export async function readPatch(contentType: string, { readBody: read }: Pick<Exchange, 'readBody'>): Promise<string> {
  const body = await read();
  return contentType.startsWith(applyPatchType) ? converted(body, yamlText) : body.toString();
}

/**
 * Converts a body to JSON text. If the conversion takes long, it yields to the event loop afterwards, so that other
 * requests can run before the JSON is decoded.
 */
async function converted(body: Buffer, toJson: (body: Buffer) => string | Promise<string>): Promise<string> {
  const slice = new RequestSlice();
  const text = await toJson(body);
  if (slice.isOver) await slice.renew();
  return text;
}

function yamlText(body: Buffer): Promise<string> {
  return jsonOfYaml(body.toString(), bodyMaxBytes);
}

function protobufText(body: Buffer): string {
  if (body.length === 0) return '';
  try {
    return stringifyExactJson(decodeProtobuf(body));
  } catch (error) {
    throw badRequest(`cannot decode the protobuf body: ${errorMessageOf(error)}`, error);
  }
}
