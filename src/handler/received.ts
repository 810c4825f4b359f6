/** The type that a payload or result has once it's been stored. `Storable` is the other half: what may be passed in. */

import type { IsMethod, Primitive, Unstorable } from "../core/options/storable.ts";
import type { ToDate } from "../ports.ts";

/**
 * What a payload or result of type `Value` arrives as. JSON values, `Date`, `bigint`, and `Buffer` keep their types.
 * Any `Uint8Array` becomes a `Buffer`, a value with `toJSON` becomes what that returns, and a class instance loses its
 * methods. It also loses its getters, which TypeScript can't tell from properties.
 */
export type Received<Value> = IsUnchanged<Value> extends true ? Value : Converted<Value>;

/** An unchanged type keeps its name in tooltips and errors. */
type IsUnchanged<Value> = [Value, Converted<Value>] extends [Converted<Value>, Value] ? true : false;

type Converted<Value> = unknown extends Value
  ? Value
  : Value extends Primitive
    ? Value
    : Value extends Uint8Array
      ? Buffer
      : Value extends ReturnType<ToDate>
        ? ReturnType<ToDate>
        : Value extends { toJSON(...args: never): infer Json }
          ? ConvertedContents<Json>
          : ConvertedContents<Value>;

type ConvertedContents<Value> = Value extends Primitive
  ? Value
  : Value extends Unstorable
    ? never
    : Value extends readonly unknown[]
      ? ConvertedArray<Value>
      : Value extends object
        ? { -readonly [Name in keyof Value as DataName<Name, Value[Name]>]: Converted<Value[Name]> }
        : Value;

/** Only a tuple is mapped. An array type is resolved lazily, which a recursive type such as JSON needs. */
type ConvertedArray<Items extends readonly unknown[]> = Items[number][] extends Items
  ? ConvertedElement<Items[number]>[]
  : { -readonly [Index in keyof Items]: ConvertedElement<Items[Index]> };

type ConvertedElement<Value> = unknown extends Value ? Value : Value extends undefined ? null : Converted<Value>;

/** `Name`, unless it's a symbol or a method. */
type DataName<Name, Property> = Name extends symbol ? never : IsMethod<Property> extends true ? never : Name;
