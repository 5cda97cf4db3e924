/** Defines the DeviceTaintRule kind, with which an administrator taints devices without changing their driver's slices. */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { type FieldError, tooMany } from '../../field-error.ts';
import type { DeviceTaintRule } from '../../object.ts';
import { whenFieldChanged, withResetMetadata } from '../../object-rules.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { age } from '../../units/duration.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { driverErrors, poolErrors, wordErrors } from './device-names.ts';
import { devicesShared } from './resource-claims.ts';
import { taintErrors } from './resource-slice.ts';

const conditionsMax = 8;

function validateRule({ spec }: DeviceTaintRule): readonly FieldError[] {
  const { driver, pool, device } = spec.deviceSelector ?? {};
  return [
    ...(driver === undefined ? [] : driverErrors('spec.deviceSelector.driver', driver)),
    ...(pool === undefined ? [] : poolErrors('spec.deviceSelector.pool', pool)),
    ...(device === undefined ? [] : wordErrors('spec.deviceSelector.device', device)),
    ...taintErrors(spec.taint, 'spec.taint'),
  ];
}

function validateStatusUpdate({ status }: DeviceTaintRule): readonly FieldError[] {
  const { conditions = [] } = status ?? {};
  return [
    ...validateConditions(conditions, 'status.conditions'),
    ...(conditions.length > conditionsMax ? [tooMany('status.conditions', conditions.length, conditionsMax)] : []),
  ];
}

function withTimeAdded(rule: DeviceTaintRule, timeAdded: string): DeviceTaintRule {
  return { ...rule, spec: { ...rule.spec, taint: { ...rule.spec.taint, timeAdded } } };
}

export const deviceTaintRules = defineKind<DeviceTaintRule>({
  ...devicesShared,
  kind: 'DeviceTaintRule',
  plural: 'devicetaintrules',
  checksNameOnCreateOnly: true,
  namespaced: false,
  model: loadModel('resource/v1', 'DeviceTaintRule'),
  columns: [
    nameColumn,
    textColumn({ name: 'Key', description: 'The key of the taint.' }, ({ spec }) => spec.taint.key),
    textColumn({ name: 'Value', description: 'The value of the taint.' }, ({ spec }) => spec.taint.value ?? ''),
    textColumn({ name: 'Effect', description: 'The effect of the taint.' }, ({ spec }) => spec.taint.effect),
    textColumn({ name: 'TimeAdded', description: 'Time since the taint took effect.' }, ({ spec }, { nowMs }) =>
      age(spec.taint.timeAdded, nowMs),
    ),
    ageColumn,
  ],
  validate: validateRule,
  validateStatusUpdate,
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    allowUnconditionalUpdate: false,
    defaultTimes: (rule, now) => withTimeAdded(rule, rule.spec.taint.timeAdded ?? now),
    // `tolerationSeconds` count from `timeAdded`, so a new effect starts them again unless the client sets the time.
    prepareForUpdate(rule, { spec: { taint: old } }, now) {
      const { effect, timeAdded } = rule.spec.taint;
      return effect !== old.effect && timeAdded === old.timeAdded ? withTimeAdded(rule, now) : rule;
    },
    statusKeeps: [['metadata']],
    prepareForStatusUpdate: withResetMetadata,
  },
});
