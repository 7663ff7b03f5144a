package broker

import (
	"crypto/sha256"
	"crypto/sha512"
	"hash"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// setSCRAMMechanism sets the producer up to prove that it knows the password without sending it.
func setSCRAMMechanism(c *sarama.Config, mechanism sarama.SASLMechanism, h func() hash.Hash) {
	c.Net.SASL.Mechanism = mechanism
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &scramClient{hash: h}
	}
}

func setSCRAM(c *sarama.Config, name string) {
	if name == "scram-sha-256" {
		setSCRAMMechanism(c, sarama.SASLTypeSCRAMSHA256, sha256.New)
	} else {
		setSCRAMMechanism(c, sarama.SASLTypeSCRAMSHA512, sha512.New)
	}
}

// scramClient is one login. It implements sarama.SCRAMClient.
type scramClient struct {
	hash func() hash.Hash
	*scram.ClientConversation
}

// Begin implements sarama.SCRAMClient.
func (c *scramClient) Begin(user, password, authorization string) error {
	client, err := scram.HashGeneratorFcn(c.hash).NewClient(user, password, authorization)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}
