/**
 * The compile-time check of a payload. A parameter of type `Payload & Storable<Payload>` rejects what Kron would reject
 * at run time.
 */

/**
 * `Value`, with each part that can't be stored replaced by a type that explains the problem in the compiler's error.
 */
export type Storable<Value> = Value extends Primitive | Uint8Array | { toJSON(...args: never): unknown }
  ? Value
  : Value extends Unstorable
    ? Problem<Value>
    : Value extends readonly (infer Item)[]
      ? readonly Storable<Item>[]
      : Value extends object
        ? { readonly [Name in keyof Value]: StorableProperty<Value, Value[Name]> }
        : Value;

/**
 * A class's methods are left behind, but a function in an object literal is an error. Only a literal's type is
 * assignable to a `Record`.
 */
type StorableProperty<Owner, Property> =
  Owner extends Record<string, unknown>
    ? Storable<Property>
    : IsMethod<Property> extends true
      ? Property
      : Storable<Property>;

type Problem<Value> = Value extends Collection
  ? { readonly "a Map or Set can't be stored: use [...values]": true }
  : Value extends PromiseLike<unknown>
    ? { readonly "a Promise can't be stored: await it": true }
    : { readonly "a function or symbol can't be stored": true };

/** Values with no parts to check. Testing for these first keeps a branded string from being treated as an object. */
export type Primitive = string | number | boolean | bigint | null | undefined;

/** Values that are an error anywhere in a payload. */
export type Unstorable = AnyFunction | symbol | Collection | PromiseLike<unknown>;

/** Whether a property can only hold a function. It's `boolean` for `any`. */
export type IsMethod<Property> = [NonNullable<Property>] extends [never]
  ? false
  : NonNullable<Property> extends AnyFunction
    ? true
    : false;

type AnyFunction = (...args: never) => unknown;
type Collection = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>;

/** Resolves to just `Payload` if it can be stored, which keeps editor tooltips readable. */
export type Checked<Payload> = [Payload] extends [Storable<Payload>] ? Payload : Payload & Storable<Payload>;
