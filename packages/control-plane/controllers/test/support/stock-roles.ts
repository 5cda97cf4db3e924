/**
 * Checks, in the tests of this package, that each controller makes only requests which the built-in RBAC role of its
 * ServiceAccount permits.
 */
import { type ApiClient, type ObjectName, type ResourceRef, type Transport, clientOver } from '@flotilla/api-client';
import { controllerRoles } from '@flotilla/apiserver/controller-roles';
import t from 'tap';

/**
 * Returns a client for the `clientAs` option that fails the test file on any request which the account's built-in
 * ClusterRole does not permit. Accounts that use namespaced Roles are not checked.
 */
export function clientWithStockRole(account: ObjectName, issuer: ApiClient): ApiClient {
  const { transport, fence } = issuer;
  const rules = controllerRoles.find(({ name }) => name === account.name)?.rules;
  const check = (verb: string, ref: ResourceRef): ResourceRef => {
    const { group, resource, subresource } = ref;
    const names = subresource ? [`${resource}/${subresource}`, `*/${subresource}`, '*'] : [resource, '*'];
    const isAllowed = rules?.some(
      ({ verbs, apiGroups = [], resources = [] }) =>
        verbs.includes(verb) &&
        apiGroups.some((one) => one === group || one === '*') &&
        resources.some((one) => names.includes(one)),
    );
    if (isAllowed === false) t.fail(`${account.name} may not ${verb} ${names[0]}`);
    return ref;
  };
  const checked: Transport = {
    ...transport,
    get: (ref, options) => transport.get(check('get', ref), options),
    list: (ref, options) => transport.list(check('list', ref), options),
    create: (ref, object, options) => transport.create(check('create', ref), object, options),
    update: (ref, object, options) => transport.update(check('update', ref), object, options),
    patch: (ref, patch, options) => transport.patch(check('patch', ref), patch, options),
    delete: (ref, body, options) => transport.delete(check('delete', ref), body, options),
    close: () => undefined,
  };
  return clientOver(checked, { fieldManager: 'test', fence });
}
