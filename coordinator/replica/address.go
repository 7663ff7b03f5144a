package replica

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// advertisedAddress returns the address that this replica writes into the log.
func advertisedAddress(given string, listening *net.TCPAddr) (string, error) {
	port := strconv.Itoa(listening.Port)
	switch {
	case given != "":
		return parseAdvertise(given, port)
	case !listening.IP.IsUnspecified():
		return listening.String(), nil
	}
	// The host name is not used, because other pods of a Deployment cannot resolve it.
	interfaces, err := net.Interfaces()
	var ips []net.IP
	if err == nil {
		ips, err = listNetworkIPs(interfaces, (*net.Interface).Addrs)
	}
	if err != nil {
		return "", fmt.Errorf("find the address of this machine; set Advertise: %w", err)
	}
	return net.JoinHostPort(chooseIP(ips).String(), port), nil
}

// parseAdvertise returns HOST:PORT.
func parseAdvertise(text, defaultPort string) (string, error) {
	address, err := transport.Target(text, defaultPort)
	if err != nil {
		return "", err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil || transport.Endpoint(address) == address {
		return "", errors.New("the address must be HOST or HOST:PORT")
	}
	if net.ParseIP(host).IsUnspecified() || port == "0" {
		return "", fmt.Errorf("the address must be one that can be dialled (got %s)", address)
	}
	return address, nil
}

// listNetworkIPs returns the addresses of the interfaces that are up, in order. It skips the
// loopback interface if another interface has a global address. Machines often share the global
// addresses of their loopback interfaces, for example behind a load balancer.
func listNetworkIPs(
	interfaces []net.Interface, listAddrs func(*net.Interface) ([]net.Addr, error),
) (ips []net.IP, _ error) {
	var onLoopback []net.IP
	for _, one := range interfaces {
		if one.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, err := listAddrs(&one)
		if err != nil {
			return nil, err
		}
		for _, addr := range addrs {
			if network, ok := addr.(*net.IPNet); ok && one.Flags&net.FlagLoopback != 0 {
				onLoopback = append(onLoopback, network.IP)
			} else if ok {
				ips = append(ips, network.IP)
			}
		}
	}
	if !slices.ContainsFunc(ips, net.IP.IsGlobalUnicast) {
		return onLoopback, nil
	}
	return ips, nil
}

// chooseIP prefers IPv4. It returns loopback for a machine without a network.
func chooseIP(ips []net.IP) net.IP {
	for _, wantsV4 := range []bool{true, false} {
		for _, ip := range ips {
			if ip.IsGlobalUnicast() && (ip.To4() != nil) == wantsV4 {
				return ip
			}
		}
	}
	return net.IPv4(127, 0, 0, 1)
}
