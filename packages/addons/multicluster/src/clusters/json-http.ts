/** JSON over Node's HTTP, for the hub and the agent. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { badRequest } from '@flotilla/api';
import { errorMessageOf, readBytes } from '@flotilla/base';

export function sendJson(response: ServerResponse, code: number, body: unknown): void {
  const text = `${JSON.stringify(body)}\n`;
  response.writeHead(code, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }).end(text);
}

/** @throws ApiError BadRequest */
export async function readBody(message: IncomingMessage, maxBytes: number): Promise<string> {
  const tooLarge = (): Error => badRequest(`the body is larger than ${maxBytes} bytes`);
  return (await readBytes(message, maxBytes, tooLarge)).toString();
}

/** Reads at most 256 KiB. @throws ApiError BadRequest */
export async function readJson(message: IncomingMessage): Promise<unknown> {
  const text = await readBody(message, 256 * 1024);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw badRequest(`the body is not JSON: ${errorMessageOf(error)}`);
  }
}
