/** Decides who may call the kubelet's server, by delegating authentication and authorization to the API server. */
import type { IncomingMessage } from 'node:http';
import type { ApiClient } from '@flotilla/api-client';
import { anonymousUser, createDelegatedAccess } from '@flotilla/api-client/monitoring';
import { errorMessageOf, type Clock, type Logger } from '@flotilla/base';
import { HttpProblem } from './http-problem.ts';
import { rightsFor } from './request-rights.ts';

export type AuthorizationMode = 'Webhook' | 'AlwaysAllow';

export interface AccessOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** `Webhook`: the API server decides. `AlwaysAllow`: every authenticated client may do everything. */
  readonly authorizationMode: AuthorizationMode;
  /** If true, a client without credentials is treated as `system:anonymous`. If false, it is rejected. */
  readonly anonymousAuth: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Access {
  /**
   * Authenticates and authorizes a request.
   * @throws HttpProblem 401 if the client is not authenticated, 403 if it is not authorized, or 500 if the review by
   *   the API server fails
   */
  check(request: IncomingMessage): Promise<void>;
}

export function createAccess(options: AccessOptions): Access {
  const { client, nodeName, authorizationMode, anonymousAuth, clock, logger } = options;
  const delegated = createDelegatedAccess(client, clock);

  const asked = async <T>(what: string, answer: Promise<T>): Promise<T> => {
    try {
      return await answer;
    } catch (error) {
      logger.warn('delegated authentication or authorization failed', { about: what, reason: errorMessageOf(error) });
      throw new HttpProblem(500, `${what} error: ${errorMessageOf(error)}`);
    }
  };

  return {
    async check(request) {
      const user = await asked('Authentication', delegated.authenticate(request));
      if (!user || (user === anonymousUser && !anonymousAuth)) throw new HttpProblem(401, 'Unauthorized');
      if (authorizationMode === 'AlwaysAllow') return;
      const { pathname: path } = new URL(request.url ?? '/', 'https://kubelet');
      const { verb, subresources } = rightsFor({ method: request.method ?? '', path });
      for (const subresource of subresources) {
        const resourceAttributes = { verb, version: 'v1', resource: 'nodes', subresource, name: nodeName };
        if (await asked('Authorization', delegated.allows(user, { resourceAttributes }))) return;
      }
      const who = `user=${user.username ?? ''}, verb=${verb}, resource=nodes`;
      throw new HttpProblem(403, `Forbidden (${who}, subresource(s)=[${subresources.join(' ')}])`);
    },
  };
}
