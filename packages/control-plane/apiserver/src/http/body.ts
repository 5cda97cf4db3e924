/** Reads a request's body, bounded. */
import { errorMessageOf, ByteCollector } from '@flotilla/base';
import {
  type Codec,
  applyPatchType,
  badRequest,
  decodeProtobuf,
  requestEntityTooLarge,
  unsupportedMediaType,
} from '@flotilla/api';
import type { HttpRequest } from '@flotilla/wire';

import { Turn } from '../request/turns.ts';
import { type Exchange, jsonType } from './exchange.ts';
import { protobuf, yaml } from './format.ts';
import { jsonOfYaml } from './yaml.ts';

/** As in kube-apiserver. */
const bodyMaxBytes = 3 * 1024 * 1024;

/** @throws ApiError RequestEntityTooLarge; what is left of the body is then not read. */
export function readBody(request: HttpRequest): Promise<Buffer> {
  // Events cost a fraction of a stream's async iterator.
  return new Promise((resolve, reject) => {
    const tooLarge = (): void => reject(requestEntityTooLarge(`limit is ${bodyMaxBytes}`));
    if (Number(request.headers['content-length'] ?? 0) > bodyMaxBytes) return tooLarge();
    const body = new ByteCollector();
    const take = (chunk: Buffer): void => {
      if (body.size + chunk.length <= bodyMaxBytes) return body.add(chunk);
      request.off('data', take).pause();
      tooLarge();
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
 * The JSON text of a body that holds an object, as JSON, as YAML or in Kubernetes' protobuf. One without a content type is taken for
 * JSON.
 * @param codec of the object's type, which may have no protobuf.
 * @throws ApiError UnsupportedMediaType, BadRequest.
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

/** The JSON text of a patch. An applied configuration may come as YAML. @throws ApiError BadRequest. */
export async function readPatch(contentType: string, { readBody: read }: Pick<Exchange, 'readBody'>): Promise<string> {
  const body = await read();
  return contentType.startsWith(applyPatchType) ? converted(body, yamlText) : body.toString();
}

/** A large body takes long to convert, so other requests get a turn before it is decoded. */
async function converted(body: Buffer, toJson: (body: Buffer) => string | Promise<string>): Promise<string> {
  const turn = new Turn();
  const text = await toJson(body);
  if (turn.isOver) await turn.pass();
  return text;
}

function yamlText(body: Buffer): Promise<string> {
  return jsonOfYaml(body.toString(), bodyMaxBytes);
}

function protobufText(body: Buffer): string {
  if (body.length === 0) return '';
  try {
    return JSON.stringify(decodeProtobuf(body));
  } catch (error) {
    throw badRequest(`cannot decode the protobuf body: ${errorMessageOf(error)}`, error);
  }
}
