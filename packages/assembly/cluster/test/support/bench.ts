/** Provides the context in which tests start a component. */
import type { ApiClient } from '@flotilla/api-client';
import { silentLogger, systemClock } from '@flotilla/base';
import type { AdminClients, ComponentContext } from '../../dist/manager/component.js';

/** Returns a minimal component context. If `api` is given, it is shared as the administrator's API client. */
export function componentContext(api?: ApiClient, more: Partial<ComponentContext> = {}): ComponentContext {
  const shared = api ? { admin: { api } as AdminClients } : {};
  return { env: {}, clock: systemClock, logger: () => silentLogger, shared, ...more };
}
