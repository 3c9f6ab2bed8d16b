// Reads and deletes last values.

package zmesh

import (
	"context"
	"encoding/binary"
)

// Value returns the last value of a topic, or [ErrNoValue]. The topic needs a rule with `keep`.
// [Client.Publish] sets the value.
func (c *Client) Value(ctx context.Context, topic string) (Body, error) {
	values, err := c.get(ctx, "$zmesh.get-topic", topic)
	if value, ok := values[topic]; ok || err != nil {
		return value, err
	}
	return nil, newError(ErrNoValue, "the topic %q has no value", topic)
}

// Values returns the last value of each topic with this prefix.
func (c *Client) Values(ctx context.Context, prefix string) (map[string]Body, error) {
	return c.get(ctx, "$zmesh.get", prefix)
}

// Delete deletes the last value of a topic. Its subscribers receive an empty frame.
func (c *Client) Delete(ctx context.Context, topic string) error {
	_, err := c.Publish(ctx, topic)
	return err
}

func (c *Client) get(ctx context.Context, command, name string) (map[string]Body, error) {
	// A get has no id, so an envelope tells its answers from those of other gets.
	envelope := string(binary.BigEndian.AppendUint32([]byte{0}, uint32(c.ids.Add(1))))
	op := c.gets.prepare(ctx, nil, envelope, command, name)
	op.id, op.command, op.parts = envelope, command, new(parts)
	if _, err := op.begin().wait(); err != nil {
		return nil, err
	}
	values := make(map[string]Body, len(op.parts.messages))
	for i, message := range op.parts.messages {
		value := parseValue(message[1:])
		values[value.Topic], op.parts.messages[i] = value.Body, nil
	}
	return values, nil
}
