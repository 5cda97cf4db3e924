/**
 * Serves the cluster's key files to a joining server that presents a server token. The first request binds the token to
 * a random secret (the claim) in the request body. Later requests must present the same claim, so an interrupted join
 * can resume, while a token that leaks afterwards is useless.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type Kind,
  type Secret,
  badRequest,
  configMaps,
  boundKeys,
  type ConfigMap,
  isReason,
  nodeIdentityPlace,
  nodes,
  secrets,
  serverTokenHash,
  parseServerToken,
  serverTokens,
  unauthorized,
} from '@flotilla/api';
import { isRecord, tolerateAsync } from '@flotilla/base';
import { type ServerKeyFiles, findServerToken } from '../authentication/server-tokens.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import { type Answer, type Exchange, jsonAnswer } from '../http/exchange.ts';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import { systemContext } from '../registry/request.ts';
import { plainFailure } from '../request/failure.ts';

interface Dependencies {
  readonly registry: Registry;
  readonly objects: KnownObjects;
}

interface Claim {
  readonly node: string;
  readonly claimHash: string;
}

export function serverKeysHandler(
  files: ServerKeyFiles,
  dependencies: Dependencies,
): (exchange: Exchange) => Promise<Answer> {
  return async (exchange) => {
    const { user, impersonator, signal } = exchange;
    // Verify the bearer token itself and not only the user, because a user name and group can also come from a
    // certificate or from impersonation.
    const token = exchange.request.headers.authorization?.replace(/^Bearer +/i, '') ?? '';
    const [, id] = serverTokens.form.exec(token) ?? [];
    const secret = id === undefined ? undefined : findServerToken(dependencies.objects, id);
    const known = secret && parseServerToken(secret);
    if (
      !secret ||
      known?.hash !== serverTokenHash(token) ||
      impersonator ||
      !user.groups.includes(serverTokens.group)
    ) {
      throw unauthorized();
    }
    const claim = claimOf(await exchange.readBody());
    if (!known.usedBy) await bindToken(secret, claim, dependencies, signal);
    else if (known.usedBy.claimHash !== claim.claimHash) throw alreadyUsed(`node "${known.usedBy.node}"`);
    return jsonAnswer(200, await readKeys(files), { 'cache-control': 'no-store' });
  };
}

function alreadyUsed(by: string): Error {
  return plainFailure(403, `the token was already used by ${by}`);
}

/**
 * Parses the node name and the claim (a random secret that identifies the joining machine) from a request body.
 * @throws ApiError BadRequest if the body is invalid.
 */
function claimOf(body: Buffer): Claim {
  let asked: unknown;
  try {
    asked = JSON.parse(body.toString());
  } catch (error) {
    throw badRequest('the body is not JSON', error);
  }
  const { node, claim } = isRecord(asked) ? asked : {};
  if (typeof node === 'string' && /^[a-z0-9.-]{1,253}$/.test(node) && typeof claim === 'string' && claim.length >= 32) {
    return { node, claimHash: serverTokenHash(claim) };
  }
  throw badRequest('the body must have "node", a node name, and "claim", at least 32 random characters');
}

/**
 * Marks a server token as used, by recording the node name and the hash of the joining machine's random secret in the
 * token's Secret.
 * @throws ApiError 409 if the node name is taken, in which case the token stays unused, or 403 if another machine used
 *   the token first.
 */
async function bindToken(
  secret: Secret,
  { node, claimHash }: Claim,
  { registry, objects }: Dependencies,
  signal: AbortSignal,
): Promise<void> {
  await objects.renew([nodes, configMaps], signal);
  const identity = objects.find({ kind: configMaps, ...nodeIdentityPlace(node) }) as ConfigMap | undefined;
  if (objects.find({ kind: nodes, namespace: '', name: node }) || boundKeys(identity, undefined, 'client').length > 0) {
    throw plainFailure(409, `the node name "${node}" is taken`);
  }
  const { namespace = '', name, resourceVersion } = secret.metadata;
  const patch = { metadata: { resourceVersion }, stringData: { 'used-by': node, 'claim-hash': claimHash } };
  try {
    await registry.write(
      buildMergePatchWrite({ kind: secrets as unknown as Kind, namespace, name }, patch),
      systemContext(signal),
    );
  } catch (error) {
    throw isReason(error, 'Conflict') ? alreadyUsed('another machine') : error;
  }
}

async function readKeys({ directory, names }: ServerKeyFiles): Promise<Record<string, string>> {
  const keys: Record<string, string> = {};
  for (const name of names) {
    const key = await tolerateAsync(['ENOENT'], () => readFile(join(directory, name), 'utf8'));
    if (key !== undefined) keys[name] = key;
  }
  return keys;
}
