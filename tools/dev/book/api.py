"""Writes the OpenAPI description on standard input as a Markdown page: requests by subject, then types."""
import json
import sys

api = json.load(sys.stdin)
schemas = api["components"]["schemas"]


def cell(text):
    return " ".join(str(text or "").split()).replace("|", "\\|")


def name_of(reference):
    return reference.rsplit("/", 1)[1]


def type_of(schema):
    if "$ref" in schema:
        name = name_of(schema["$ref"])
        return f"[{name}](#{name.lower()})"
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"])
    for several in ("oneOf", "anyOf"):
        if several in schema:
            return " or ".join(type_of(one) for one in schema[several] if one.get("type") != "null")
    if schema.get("type") == "array":
        return f"list of {type_of(schema['items'])}"
    kind = schema.get("type", "any")
    return " or ".join(one for one in kind if one != "null") if isinstance(kind, list) else kind


def description_of(schema):
    parts = [schema.get("description")] + [one.get("description") for one in schema.get("oneOf", [])]
    return cell(" ".join(part for part in parts if part))


def fields(schema):
    """Rows of a table for the fields of an object, those of the types that it includes first."""
    for part in schema.get("allOf", []):
        yield from fields(schemas[name_of(part["$ref"])] if "$ref" in part else part)
    required = schema.get("required", [])
    for name, field in schema.get("properties", {}).items():
        yield f"| `{name}` | {type_of(field)} | {'yes' if name in required else ''} | {description_of(field)} |"


def request(method, path, operation):
    print(f"### {method.upper()} `{path}`\n\n{operation['summary']}.\n")
    if "description" in operation:
        print(operation["description"] + "\n")
    print(f"It needs the role {operation['x-role']}.\n")
    parameters = [one for one in operation.get("parameters", []) if "$ref" not in one]
    if parameters:
        print("| parameter | type | |\n| --- | --- | --- |")
        for one in parameters:
            print(f"| `{one['name']}` | {type_of(one['schema'])} | {cell(one.get('description'))} |")
        print()
    bodies = [("Body", operation.get("requestBody"))]
    bodies += [(f"Response {code}", answer) for code, answer in operation["responses"].items() if code.startswith("2")]
    for label, body in bodies:
        for content in (body or {}).get("content", {}).values():
            print(f"{label}: {type_of(content.get('schema', {}))}\n")


print("# API reference\n")
print("Generated from `/v1/openapi.json` of a meta server. Begin with the [tutorial](../start/api-tutorial.md).")
print("All requests take the header `X-Request-Id`, and changes `Idempotency-Key`. An error is a [Problem](#problem).\n")
for tag in api["tags"]:
    print(f"## {tag['name'].capitalize()}\n\n{tag['description']}.\n")
    for path, operations in api["paths"].items():
        for method, operation in operations.items():
            if tag["name"] in operation.get("tags", []):
                request(method, path, operation)
print("## Types\n")
for name, schema in schemas.items():
    print(f"### {name}\n")
    rows = list(fields(schema))
    if "description" in schema:
        print(schema["description"] + "\n")
    if rows:
        print("| field | type | required | |\n| --- | --- | --- | --- |", *rows, sep="\n", end="\n\n")
    elif "$ref" not in schema:
        print(type_of(schema) + "\n")
