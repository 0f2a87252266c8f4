// Makes `Mutex` mean the node's own lock in this module, instead of Synchronization's.
package import NodeTransport

package typealias Mutex<Value: ~Copyable> = FutexMutex<Value>
