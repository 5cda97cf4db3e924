/** Reads a request's body, bounded. */
import { messageOf } from '@flotilla/base';
import {
  type Codec,
  applyPatchType,
  badRequest,
  decodeProtobuf,
  requestEntityTooLarge,
  unsupportedMediaType,
} from '@flotilla/api';
import type { HttpRequest } from '@flotilla/wire';

import { type Exchange, jsonType } from './exchange.ts';
import { protobuf, yaml } from './format.ts';
import { jsonOfYaml } from './yaml.ts';

/** As in kube-apiserver. */
const bodyMaxBytes = 3 * 1024 * 1024;

/** @throws ApiError RequestEntityTooLarge; what is left of the body is then not read. */
export async function readBody(request: HttpRequest): Promise<Buffer> {
  const tooLarge = (): Error => requestEntityTooLarge(`limit is ${bodyMaxBytes}`);
  if (Number(request.headers['content-length'] ?? 0) > bodyMaxBytes) throw tooLarge();
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > bodyMaxBytes) throw tooLarge();
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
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
      return jsonOfYaml((await read()).toString(), bodyMaxBytes);
    case protobuf.contentType:
      if (isCompiled) return protobufText(await read());
  }
  throw unsupportedMediaType([jsonType, yaml.contentType, ...(isCompiled ? [protobuf.contentType] : [])]);
}

/** The JSON text of a patch. An applied configuration may come as YAML. @throws ApiError BadRequest. */
export async function readPatch(contentType: string, { readBody: read }: Pick<Exchange, 'readBody'>): Promise<string> {
  const text = (await read()).toString();
  return contentType.startsWith(applyPatchType) ? jsonOfYaml(text, bodyMaxBytes) : text;
}

function protobufText(body: Buffer): string {
  if (body.length === 0) return '';
  try {
    return JSON.stringify(decodeProtobuf(body));
  } catch (error) {
    throw badRequest(`cannot decode the protobuf body: ${messageOf(error)}`, error);
  }
}
