"""Rules that keep VMs together, apart, on certain nodes or off them."""
